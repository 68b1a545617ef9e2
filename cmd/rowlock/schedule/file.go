package schedule

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// definition is a schedule in the format of a schedule file. It has the user's settings and no
// runtime state.
type definition struct {
	Name         string          `json:"name"`
	Spec         json.RawMessage `json:"spec"`
	Task         json.RawMessage `json:"task,omitempty"`
	Workflow     *group          `json:"workflow,omitempty"`
	Batch        *group          `json:"batch,omitempty"`
	Misfire      json.RawMessage `json:"misfire,omitempty"`
	Overlap      string          `json:"overlap"`
	HistoryTicks uint32          `json:"history_ticks"`
	MaxRuns      uint32          `json:"max_runs,omitempty"`
	MaxFailures  uint32          `json:"max_failures,omitempty"`
	Deadline     float64         `json:"deadline_seconds,omitempty"`
	Paused       bool            `json:"paused,omitempty"`
}

// group is a workflow or batch, in the format of a workflow or batch file.
type group struct {
	Name       string            `json:"name,omitempty"`
	Tasks      []json.RawMessage `json:"tasks"`
	OnSuccess  json.RawMessage   `json:"on_success,omitempty"`
	OnDeath    json.RawMessage   `json:"on_death,omitempty"`
	OnComplete json.RawMessage   `json:"on_complete,omitempty"`
}

// defineGroup converts a scheduled workflow or batch to its file format. It returns nil if there
// are no tasks.
func defineGroup(name string, tasks []*rowlockv1.NewTask, callbacks ...*rowlockv1.NewTask) (*group, error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	g := &group{Name: name, Tasks: make([]json.RawMessage, len(tasks))}
	var err error
	for i, t := range tasks {
		if g.Tasks[i], err = defineTask(t); err != nil {
			return nil, err
		}
	}
	for i, to := range []*json.RawMessage{&g.OnSuccess, &g.OnDeath, &g.OnComplete}[:len(callbacks)] {
		if callbacks[i] != nil {
			if *to, err = defineTask(callbacks[i]); err != nil {
				return nil, err
			}
		}
	}
	return g, nil
}

// define converts a schedule to its file format.
func define(s *rowlockv1.Schedule) (definition, error) {
	out := definition{
		Name: s.GetName(), Overlap: s.GetOverlap().String(), HistoryTicks: s.GetHistoryTicks(),
		MaxRuns: s.GetMaxRuns(), MaxFailures: s.GetMaxFailures(), Deadline: s.GetDeadlineSeconds(), Paused: s.GetPaused(),
	}
	options := protojson.MarshalOptions{UseProtoNames: true}
	var err error
	for _, x := range []struct {
		to   *json.RawMessage
		from proto.Message
	}{{&out.Spec, s.GetSpec()}, {&out.Misfire, s.GetMisfire()}} {
		if *x.to, err = options.Marshal(x.from); err != nil {
			return out, err
		}
	}
	if s.GetTask() != nil {
		out.Task, err = defineTask(s.GetTask())
		return out, err
	}
	w := s.GetWorkflow()
	b := s.GetBatch()
	if out.Workflow, err = defineGroup(w.GetName(), w.GetTasks()); err != nil {
		return out, err
	}
	out.Batch, err = defineGroup(b.GetName(), b.GetTasks(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete())
	return out, err
}

// defineTask converts a task to its file format. A JSON payload is embedded as it is, and any other
// payload is encoded as base64.
func defineTask(t *rowlockv1.NewTask) (json.RawMessage, error) {
	task, _ := proto.Clone(t).(*rowlockv1.NewTask)
	payload := task.GetPayload()
	task.Payload = nil
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(task)
	if err != nil || len(payload) == 0 {
		return text, err
	}
	key := "payload"
	value := json.RawMessage(payload)
	if encodedJSON(payload) { // "payload" would be ambiguous
		key = "payload_json"
	} else if !message.IsPortableJSON(payload) {
		key = "payload_base64"
		if value, err = json.Marshal(payload); err != nil {
			return nil, err
		}
	}
	object := bytes.TrimSuffix(bytes.TrimSpace(text), []byte("}")) // The object is never empty, because it has a queue.
	return fmt.Appendf(nil, "%s,%q:%s}", object, key, value), nil
}

func exportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "export [NAME]...",
		Short:   "Export schedules for 'schedule apply'",
		Example: "  rowlock schedule export > schedules.json\n  rowlock schedule export nightly",
	}
	connect := p.ClientFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) (err error) {
			if len(names) == 0 {
				if names, err = allNames(ctx, c); err != nil {
					return err
				}
			}
			list := make([]definition, len(names))
			err = forEachConcurrently(ctx, len(names), func(ctx context.Context, i int) error {
				resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: names[i]})
				if resp.GetSchedule().GetRedacted() {
					return cli.Exitf(cli.ExitRefused, "this token may not read the payloads of schedule %s: an export requires the reader role", names[i])
				}
				if err == nil {
					list[i], err = define(resp.GetSchedule())
				}
				return err
			})
			if err != nil {
				return err
			}
			return render.Write(cli.Exact(p.Stdout), render.JSON, list)
		})
	}
	return cmd
}

// maxConcurrentRequests is the number of schedules that are fetched, validated or stored at once.
// The servers commit concurrent writes together.
const maxConcurrentRequests = 64

// forEachConcurrently calls do for each index in [0, n) concurrently, and stops at the first error.
func forEachConcurrently(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(maxConcurrentRequests)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		calls.Go(func() error { return do(ctx, i) })
	}
	return calls.Wait()
}

func listAll(ctx context.Context, c *cli.Connection, prefix string) (all []*rowlockv1.Schedule, err error) {
	for cursor := ""; ; {
		page, err := c.ScheduleAPI.ListSchedules(ctx, &rowlockv1.ListSchedulesRequest{Limit: 1000, Cursor: cursor, Prefix: prefix})
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetSchedules()...)
		cursor = page.GetNextCursor()
		if cursor == "" {
			return all, nil
		}
	}
}

func allNames(ctx context.Context, c *cli.Connection) (names []string, err error) {
	all, err := listAll(ctx, c, "")
	for _, s := range all {
		names = append(names, s.GetName())
	}
	return names, err
}
