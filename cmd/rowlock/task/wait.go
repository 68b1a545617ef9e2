package task

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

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
code is 1 unless all of them completed.`,
		Example: "  rowlock task wait 000000000001A\n  rowlock task wait --wait-timeout 5m 000000000001A 000000000001B -o json",
		Args:    cli.Args(1, -1),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	timeout := cli.WaitOnlyTimeout(cmd.Flags(), "the tasks continue")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cli.CheckWaitTimeout(*timeout, true); err != nil {
			return err
		}
		ids, err := p.TaskIDs(args)
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return waitForTasks(ctx, p, c, out, ids, *timeout) })
	}
	return cmd
}

// waitForTasks waits for each task in turn and prints it. Several tasks are printed as one list.
func waitForTasks(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, ids []string, timeout time.Duration) error {
	waiting, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()
	page := cli.NewList(out, render.Tasks(p.Now()))
	var failed error
	for _, id := range ids {
		t, err := awaitEnd(waiting, p, c, out, id)
		if err != nil {
			code, text := cli.Explain(ctx, err)
			if ctx.Err() == nil && waiting.Err() != nil {
				code, text = cli.ExitFailed, fmt.Sprintf("task %s did not finish within %s (--wait-timeout)", id, timeout)
			}
			problem := cli.Exitf(code, "%s", text)
			if len(ids) == 1 || out.People() {
				return problem
			}
			return errors.Join(page.Close(""), problem)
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
	return errors.Join(page.Close("No tasks."), failed)
}

// awaitEnd waits for a task to finish and returns it. With table output, it reports why the task is waiting in the meantime.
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
	resp, err := c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id})
	if errors.Is(err, client.ErrNotFound) {
		return nil, fmt.Errorf("task %s has finished and is no longer kept: %w", id, err)
	}
	return resp.GetTask(), err
}

// explainInterval is the delay before the first explanation of why a task has not finished, and the interval between checks.
const explainInterval = 2 * time.Second

// printWaitReasons prints on stderr why a task has not finished, like 'rowlock task explain'. It prints again whenever the main reason
// changes, until ctx is cancelled.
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
