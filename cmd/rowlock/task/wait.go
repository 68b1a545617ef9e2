package task

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func waitCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wait ID…",
		Short: "Wait for tasks to finish and show their results",
		Long: `Wait for tasks to finish and show their results.

A task finishes when it is completed, cancelled or dead-lettered. Tasks are shown in argument order. The exit
code is 3 if one of them does not exist, and otherwise 1 unless all of them completed.

With --checkpoint, it waits for one task until that checkpoint exists, and shows the checkpoint. To wait until it
changes, pass the number that was shown as --after. The exit code is 1 if the task finishes first.`,
		Example: "  rowlock task wait 000000000001A\n  rowlock task wait --wait-timeout 5m 000000000001A 000000000001B -o json\n" +
			"  rowlock task wait 000000000001A --checkpoint status -o json | jq .value\n  rowlock task wait --queue reports --unique-key march",
	}
	key := addKeyFlags(cmd, -1)
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	timeout := new(time.Duration)
	cli.WaitTimeoutVar(cmd.Flags(), timeout, "the tasks continue")
	checkpoint := cmd.Flags().String("checkpoint", "", "wait until the task has saved the checkpoint with this `name`")
	after := cmd.Flags().Uint32("after", 0, "with --checkpoint, wait until its `number` is higher than this")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cli.CheckWaitTimeout(*timeout, true); err != nil {
			return err
		}
		ids, err := key.parseIDs(p, args)
		switch named := cmd.Flags().Changed("checkpoint"); {
		case err != nil:
			return err
		case named && (*checkpoint == "" || (len(ids) != 1 && key.uniqueKey == "")):
			return cli.Usagef("--checkpoint requires a name, and exactly one task")
		case !named && cmd.Flags().Changed("after"):
			return cli.Usagef("--after requires --checkpoint")
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			ids, err := key.resolveIDs(ctx, c, ids)
			if err != nil {
				return err
			}
			if *checkpoint == "" {
				return waitForTasks(ctx, p, c, out, ids, *timeout)
			}
			saved, err := awaitCheckpoint(ctx, c, ids[0], *checkpoint, *after, *timeout)
			if err != nil {
				return err
			}
			return out.Print(saved, func(table *render.Table) { saved.Table(table, p.Now()) })
		})
	}
	return cmd
}

// awaitCheckpoint waits until a task's checkpoint has a number above after.
func awaitCheckpoint(ctx context.Context, c *cli.Connection, id, name string, after uint32, timeout time.Duration) (render.Step, error) {
	waiting, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := c.WaitForCheckpoint(waiting, id, name, int(after))
	switch {
	case err == nil:
		return render.NewStep(&rowlockv1.JournalEntry{
			Number: uint32(s.Number), Position: uint32(s.Position), Kind: rowlockv1.JournalEntry_checkpoint, Name: s.Name,
			State: rowlockv1.JournalEntry_done, Value: s.Value, ValueBytes: uint32(s.ValueBytes), ValueOmitted: s.ValueOmitted,
			StartedAt: timestamppb.New(s.StartedAt), FinishedAt: timestamppb.New(s.FinishedAt), Revision: s.Revision,
		}), nil
	case ctx.Err() == nil && waiting.Err() != nil:
		return render.Step{}, cli.Exitf(cli.ExitFailed, "task %s did not save checkpoint %q within %s (--wait-timeout)", id, name, timeout)
	case errors.Is(err, client.ErrTaskEnded):
		return render.Step{}, cli.Exitf(cli.ExitFailed, "%s", err)
	}
	return render.Step{}, cli.AboutTask(id, err)
}

// waitForTasks waits for each task in turn and prints it. Several tasks are printed as one list. A
// task that does not exist leaves the list incomplete, but does not end the wait for the others.
func waitForTasks(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, ids []string, timeout time.Duration) error {
	waiting, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()
	page := cli.NewList(out, render.Tasks(p.Now()))
	var failed, missing error
	ahead := &lookahead{c: c, ended: map[string]*rowlockv1.Task{}}
	for i, id := range ids {
		t, err := ahead.take(waiting, ids[i:])
		switch {
		case err != nil:
		case t == nil:
			t, err = awaitEnd(waiting, p, c, out, id)
		case t.GetJournal() != nil && !out.People(): // a poll omits the entries, and so does the table
			t, err = readEnded(waiting, c, id)
		}
		if err != nil {
			code, text := cli.Explain(ctx, err)
			if ctx.Err() == nil && waiting.Err() != nil {
				code = cli.ExitFailed
				text = fmt.Sprintf("task %s did not finish within %s (--wait-timeout)", id, timeout)
			}
			if missing != nil { // only the last problem becomes the command's error
				fmt.Fprintf(p.Stderr, "rowlock: %s\n", missing)
			}
			if code == cli.ExitNotFound {
				missing = cli.Exitf(code, "%s", text)
				continue
			}
			page.Abandon()
			return cli.Exitf(code, "%s", text)
		}
		if failed == nil {
			failed = failure(t)
		}
		if len(ids) == 1 {
			return errors.Join(printTask(p, out, t), failed)
		}
		if err := page.Page(render.NewTasks([]*rowlockv1.Task{t})); err != nil {
			return err
		}
	}
	if missing != nil {
		page.Abandon()
		return missing
	}
	return errors.Join(page.Close("No tasks."), failed)
}

// awaitEnd waits for a task to finish and returns it. With table output, it reports why the task is
// waiting in the meantime.
func awaitEnd(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, id string) (*rowlockv1.Task, error) {
	waiting, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if out.People() {
			printWaitReasons(waiting, p, c, id)
		}
	}()
	_, err := c.Wait(ctx, id)
	stop()
	<-done
	if err != nil {
		return nil, cli.AboutTask(id, err)
	}
	return readEnded(ctx, c, id)
}

// readEnded returns a task that has finished, with its journal.
func readEnded(ctx context.Context, c *cli.Connection, id string) (*rowlockv1.Task, error) {
	resp, err := c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id})
	if errors.Is(err, client.ErrNotFound) {
		return nil, fmt.Errorf("task %s has finished and is no longer kept: %w", id, err)
	}
	return resp.GetTask(), err
}

// explainInterval is the delay before the first explanation of why a task has not finished, and the
// interval between checks.
const explainInterval = 2 * time.Second

// printWaitReasons prints on stderr why a task has not finished, like 'rowlock task explain'. It
// prints again whenever the main reason changes, until ctx is cancelled.
func printWaitReasons(ctx context.Context, p *cli.Program, c *cli.Connection, id string) {
	tick := time.NewTicker(explainInterval)
	defer tick.Stop()
	for lastCode := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		resp, err := c.TaskAPI.ExplainTask(ctx, &rowlockv1.ExplainTaskRequest{Id: id})
		if err != nil || len(resp.GetReasons()) == 0 { // The wait itself reports any error that matters.
			continue
		}
		if code := resp.GetReasons()[0].GetCode(); code != lastCode {
			lastCode = code
			fmt.Fprintln(p.Stderr, render.Plain(render.NewExplanation(resp).Summary))
		}
	}
}

// failure returns an error unless the finished task completed.
func failure(t *rowlockv1.Task) error {
	if t.GetState() == rowlockv1.Task_completed {
		return nil
	}
	return cli.Exitf(cli.ExitFailed, "task %s ended as %s (%s)", t.GetId(), t.GetState(), t.GetReason())
}
