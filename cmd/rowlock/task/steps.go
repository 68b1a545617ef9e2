package task

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func stepsCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "steps ID",
		Short:   "List a task's steps, checkpoints, sleeps, signals and children",
		Example: "  rowlock task steps 000000000001A\n  rowlock task steps 000000000001A -o json | jq -r '.[].child_id // empty'",
		Args:    cli.Args(1, 1),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	stale := cli.StaleFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := cli.TaskID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			journal := &rowlockv1.Journal{More: true}
			if err := completeJournal(ctx, c, id, journal, *stale); err != nil {
				return cli.AboutTask(id, err)
			}
			return cli.PrintList(out, render.Steps(p.Now()), render.NewSteps(journal), "No steps.")
		})
	}
	return cmd
}

// completeJournal appends the remaining pages to a journal, which may be nil.
func completeJournal(ctx context.Context, c *cli.Connection, id string, journal *rowlockv1.Journal, stale bool) error {
	for journal.GetMore() {
		request := &rowlockv1.ListStepsRequest{TaskId: id, Stale: stale}
		if n := len(journal.Entries); n > 0 {
			request.After = journal.Entries[n-1].GetNumber()
		}
		response, err := c.StepAPI.ListSteps(ctx, request)
		if err != nil {
			return err
		}
		page := response.GetJournal()
		journal.Entries = append(journal.Entries, page.GetEntries()...)
		journal.Total, journal.More = uint32(len(journal.Entries)), page.GetMore() && len(page.GetEntries()) > 0
	}
	return nil
}

func signalCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "signal [ID] NAME",
		Short: "Send a named signal to a task",
		Long: `Send a named signal to a task, identified by its ID or by --queue and --unique-key.

The task keeps the first signal of each name, even if it is not waiting for it yet. Sending it again is
harmless. If the wait has timed out or the task has finished, the command exits with code 4.`,
		Example: `  rowlock task signal 000000000001A approval --payload '{"approved":true}'
  rowlock task signal --queue refunds --unique-key order-7 approval`,
		Args: cli.Args(1, 2),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	flags := cmd.Flags()
	connect.PayloadKeys(flags)
	request := &rowlockv1.SignalTaskRequest{}
	flags.StringVar(&request.Queue, "queue", "", "queue of the task, with --unique-key")
	flags.StringVar(&request.UniqueKey, "unique-key", "", "unique key of the task, instead of its ID")
	payload := flags.String("payload", "", "signal payload: JSON, @file, or - for stdin")
	raw := flags.Bool("raw", false, "do not validate --payload as JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch byKey := request.GetUniqueKey() != ""; {
		case byKey != (request.GetQueue() != ""):
			return cli.Usagef("--queue and --unique-key must be used together")
		case byKey && len(args) == 2:
			return cli.Usagef("unexpected argument %q: use either a task ID or --queue and --unique-key", args[0])
		case !byKey && len(args) == 1:
			return cli.Usagef("missing argument: want 'rowlock task signal ID NAME', or --queue and --unique-key")
		case !byKey:
			if request.TaskId, err = cli.TaskID(args[0]); err != nil {
				return err
			}
		}
		request.Name, request.RequestId = args[len(args)-1], cli.NewRequestID()
		if request.Payload, err = cli.ReadPayload(p, *payload, *raw); err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return sendSignal(ctx, p, c, out, request) })
	}
	return cmd
}

func sendSignal(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, request *rowlockv1.SignalTaskRequest) error {
	response, err := c.StepAPI.SignalTask(ctx, request)
	switch {
	case err != nil && request.GetTaskId() != "":
		return cli.AboutTask(request.GetTaskId(), err)
	case err != nil:
		return err
	case !out.People():
		return out.Print(client.SignalReceipt{TaskID: response.GetTaskId(), Duplicate: response.GetDuplicate()}, nil)
	}
	text := "Sent signal %q to task %s.\n"
	if response.GetDuplicate() {
		text = "Signal %q was already sent to task %s, which keeps the first payload.\n"
	}
	_, err = fmt.Fprintf(p.Stdout, text, request.GetName(), response.GetTaskId())
	return err
}

// retryFromStep retries one task from a journal entry, and describes the effect in notes.
func retryFromStep(c *cli.Connection, name string, notes io.Writer) bulk {
	return bulk{done: "retried", call: func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		response, err := c.StepAPI.RetryFromStep(ctx, &rowlockv1.RetryFromStepRequest{TaskId: ids[0], Name: name, RequestId: requestID})
		result := &rowlockv1.TaskResult{Id: ids[0]}
		if response.GetTaskId() != ids[0] {
			result.NewId = response.GetTaskId()
		}
		describeRemoved(notes, response)
		return []*rowlockv1.TaskResult{result}, err
	}}
}

func describeRemoved(w io.Writer, response *rowlockv1.RetryFromStepResponse) {
	if response.GetReplayed() { // the journal had already changed
		return
	}
	var again []string
	for _, e := range response.GetRemoved() {
		if e.GetKind() == rowlockv1.JournalEntry_signal && e.GetState() == rowlockv1.JournalEntry_done {
			fmt.Fprintf(w, "Discarded signal %q: send it again.\n", e.GetName())
		} else {
			again = append(again, fmt.Sprintf("%s %q", e.GetKind(), e.GetName()))
		}
	}
	if more := int(response.GetRemovedTotal()) - len(response.GetRemoved()); more > 0 {
		again = append(again, fmt.Sprintf("and %d more", more))
	}
	if len(again) > 0 {
		fmt.Fprintf(w, "Will run again: %s.\n", strings.Join(again, ", "))
	}
}

// noteRepeatedSteps adds a warning to notes for each finished task with steps that a retry enqueues again. It checks the first 100.
func noteRepeatedSteps(c *cli.Connection, retry bulk, notes io.Writer) bulk {
	left := 100
	return bulk{done: retry.done, call: func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		results, err := retry.call(ctx, ids, requestID)
		for _, r := range results {
			if r.GetNewId() == "" || r.GetError().GetCode() != 0 || left == 0 {
				continue
			}
			left--
			// The retry has succeeded, so an error is ignored. Older servers do not have this method.
			old, _ := c.StepAPI.ListSteps(ctx, &rowlockv1.ListStepsRequest{TaskId: r.GetId(), OmitValues: true})
			if old.GetJournal().GetTotal() > 0 {
				fmt.Fprintf(notes, "Warning: task %s had finished, so task %s runs all its steps again, with new idempotency keys. "+
					"Use --from-step to keep earlier steps.\n", r.GetId(), r.GetNewId())
			}
		}
		return results, err
	}}
}
