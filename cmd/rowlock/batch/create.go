package batch

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func createCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create [NAME]",
		Short: "Create a batch and print its ID",
		Long: `Create a batch and print its ID.

A callback is a task, given as QUEUE, QUEUE/KIND, a JSON object or @FILE containing the object. The object has
the fields of 'rowlock enqueue --from-file', for example
'{"queue":"ops","kind":"report","payload":{"to":"ada"}}'. The payload limit is 16 KiB. Each callback is
enqueued once, with retries if its queue rejects it. The worker receives the batch ID in ROWLOCK_BATCH_ID.

An open batch closes automatically if it has no waiting or running tasks and none were added for
--idle-timeout. This enqueues on-complete but not on-success.`,
		Example: `  rowlock batch create nightly --on-success ops/report --on-death ops/alert
  rowlock batch create --on-complete '{"queue":"ops","kind":"clean-up","payload":{"dir":"/tmp/x"}}'`,
		Args: cli.Args(0, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	callbacks := map[string]*string{}
	for flag, when := range map[string]string{
		"on-success":  "task to enqueue when the batch is closed and all its tasks have completed",
		"on-death":    "task to enqueue on the first dead letter, even if the batch is open",
		"on-complete": "task to enqueue when the batch is closed and all its tasks have finished with any outcome",
	} {
		callbacks[flag] = cmd.Flags().String(flag, "", when)
	}
	idle := cmd.Flags().Duration("idle-timeout", 0, "close the batch after it is idle for this long, 1s to 8784h (default: 168h)")
	var id string
	cli.RequestIDVar(cmd.Flags(), &id)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("idle-timeout") && (*idle < time.Second || *idle > maxBatchIdle) {
			return cli.Usagef("--idle-timeout %s: want 1s to %s (366 days)", *idle, maxBatchIdle)
		}
		request := &rowlockv1.CreateBatchRequest{RequestId: id, IdleTimeoutSeconds: idle.Seconds()}
		if id == "" {
			request.RequestId = cli.NewRequestID()
		}
		if len(args) > 0 {
			request.Name = args[0]
		}
		for flag, to := range map[string]**rowlockv1.NewTask{
			"on-success": &request.OnSuccess, "on-death": &request.OnDeath, "on-complete": &request.OnComplete,
		} {
			if !cmd.Flags().Changed(flag) {
				continue
			}
			task, err := parseCallback(*callbacks[flag])
			if err != nil {
				return cli.Usagef("--%s: %s", flag, err)
			}
			*to = task
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.BatchAPI.CreateBatch(ctx, request)
			if err != nil {
				return err
			}
			if out.People() {
				_, err := fmt.Fprintln(p.Stdout, resp.GetBatch().GetId())
				return err
			}
			return out.Print(render.NewBatch(resp.GetBatch()), nil)
		})
	}
	return cmd
}

// maxBatchIdle is the longest idle timeout that the servers accept.
const maxBatchIdle = 366 * 24 * time.Hour

// maxCallbackFile limits how much of a callback file is read. It is far larger than any callback
// that the servers accept.
const maxCallbackFile = 1 << 20

// parseCallback parses the value of a callback flag: QUEUE[/KIND], a JSON object, or @FILE
// containing a JSON object.
func parseCallback(text string) (*rowlockv1.NewTask, error) {
	if path, ok := strings.CutPrefix(text, "@"); ok {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		content, err := io.ReadAll(input.NewReader(io.LimitReader(file, maxCallbackFile)))
		if err != nil {
			return nil, err
		}
		text = strings.TrimSpace(string(content))
		if !strings.HasPrefix(text, "{") {
			return nil, fmt.Errorf("%s does not contain a JSON object", path)
		}
	}
	if strings.HasPrefix(text, "{") {
		return taskfile.Parse([]byte(text))
	}
	queue, kind, _ := strings.Cut(text, "/")
	task := &rowlockv1.NewTask{Queue: queue, Kind: kind}
	if err := taskfile.Check(task); err != nil {
		return nil, fmt.Errorf("%q: want QUEUE or QUEUE/KIND: %w", text, err)
	}
	return task, nil
}
