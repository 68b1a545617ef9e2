package task

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// keyFlags name a task by its unique key instead of its ID.
type keyFlags struct{ queue, uniqueKey string }

// addKeyFlags adds the flags to a command that otherwise takes task IDs: at least one, and no more
// than most.
func addKeyFlags(cmd *cobra.Command, most int) *keyFlags {
	key := &keyFlags{}
	cmd.Flags().StringVar(&key.queue, "queue", "", "queue of the task, with --unique-key")
	key.addKey(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("queue") || cmd.Flags().Changed("unique-key") {
			return key.check(args)
		}
		return cli.Args(1, most)(cmd, args)
	}
	return key
}

func (k *keyFlags) addKey(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.uniqueKey, "unique-key", "", "unique key of the task, instead of its ID")
}

// check validates a command line that has one of the flags.
func (k *keyFlags) check(args []string) error {
	switch {
	case len(args) > 0:
		return cli.Usagef("unexpected argument %q: use either a task ID or --queue and --unique-key",
			args[0])
	case k.queue == "" || k.uniqueKey == "":
		return cli.Usagef("--queue and --unique-key must be used together")
	}
	return nil
}

// id returns the task ID in args, or "" if the task is named by its key.
func (k *keyFlags) id(args []string) (string, error) {
	if k.uniqueKey != "" {
		return "", nil
	}
	return cli.TaskID(args[0])
}

// ids is like id, for several tasks.
func (k *keyFlags) ids(p *cli.Program, args []string) ([]string, error) {
	if k.uniqueKey != "" {
		return nil, nil
	}
	return p.TaskIDs(args)
}

// requireSupport returns an error if the task is named by its key and a server may not support that.
func (k *keyFlags) requireSupport(ctx context.Context, c *cli.Connection) error {
	if k.uniqueKey == "" {
		return nil
	}
	return c.RequireFeatureLevel(ctx, protocol.LevelByKey, "--unique-key")
}

// resolve returns ids, or the ID of the key's holder if the task is named by its key.
func (k *keyFlags) resolve(ctx context.Context, c *cli.Connection, ids []string) ([]string, error) {
	if k.uniqueKey == "" {
		return ids, nil
	}
	holder, err := c.GetByKey(ctx, k.queue, k.uniqueKey, client.OmitPayload())
	if err != nil {
		return nil, err
	}
	return []string{holder.ID}, nil
}

// cancel cancels the key's holder, and prints the result.
func (k *keyFlags) cancel(
	ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, graceSeconds float64,
) error {
	if err := k.requireSupport(ctx, c); err != nil {
		return err
	}

	resp, err := c.TaskAPI.CancelTasks(ctx, &rowlockv1.CancelTasksRequest{
		Queue:        k.queue,
		UniqueKey:    k.uniqueKey,
		GraceSeconds: graceSeconds,
		RequestId:    cli.NewRequestID(),
	})
	if err != nil {
		return err
	}

	// The request has been sent. Replaying its results prints them in the same form as for task IDs.
	replay := func(context.Context, []string, string) ([]*rowlockv1.TaskResult, error) {
		return resp.GetResults(), nil
	}
	report := bulk{done: "cancelled", call: replay}
	if graceSeconds > 0 {
		report.done = "cancellation requested"
	}

	var ids []string
	for _, result := range resp.GetResults() {
		ids = append(ids, result.GetId())
	}
	err = report.run(ctx, out, ids)
	if err == nil && graceSeconds > 0 && out.People() {
		reportCancellations(ctx, c, p.Stderr, ids)
	}
	return err
}
