package batch

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock batch' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "batch",
		Short: "Manage batches of tasks with completion callbacks",
		Long: `Manage batches of tasks with completion callbacks.

Create a batch, add tasks with 'rowlock enqueue --batch ID', and close it. Its callbacks are enqueued when all
its tasks have finished. Their results stay readable until the callbacks have finished, for up to 14 days and
1 GiB beyond the queue's retention. The batch is then kept for up to 24 hours.

A batch has failed if dead letters hold up its on-success callback, or if a callback is a dead letter or was
finally refused. It is then a warning of the queue. Retry or delete the dead letters, or cancel the batch; it is
kept until you do.`,
		Example: "  rowlock batch create nightly --on-success ops/report\n  rowlock batch get 000000000001A",
	}
	cmd.AddCommand(
		createCommand(p), getCommand(p), listCommand(p), closeCommand(p), cancelCommand(p), waitCommand(p),
	)
	return cmd
}

func printBatch(p *cli.Program, out *cli.Output, b *rowlockv1.Batch) error {
	batch := render.NewBatch(b)
	return out.Print(batch, func(table *render.Table) { batch.Table(table, p.Now()) })
}

// batchCall completes a command that takes a batch ID, makes one request with call, and prints the
// batch.
func batchCall(p *cli.Program, cmd *cobra.Command, call func(ctx context.Context, c *cli.Connection, id string) (*rowlockv1.Batch, error)) *cobra.Command {
	cmd.Args = cli.Args(1, 1)
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := cli.BatchID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			batch, err := call(ctx, c, id)
			if err != nil {
				return err
			}
			return printBatch(p, out, batch)
		})
	}
	return cmd
}

func getCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get ID",
		Short:   "Show a batch's outcome, task counts and callbacks",
		Example: "  rowlock batch get 000000000001A\n  rowlock batch get 000000000001A -o json | jq .completed",
	}
	stale := cli.StaleFlag(cmd.Flags())
	return batchCall(p, cmd, func(ctx context.Context, c *cli.Connection, id string) (*rowlockv1.Batch, error) {
		resp, err := c.BatchAPI.GetBatch(ctx, &rowlockv1.GetBatchRequest{Id: id, Stale: *stale})
		p.Lag(resp.GetLag())
		return resp.GetBatch(), err
	})
}

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List batches, oldest first",
		Example: "  rowlock batch list\n  rowlock batch list -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewListing(cmd)
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, _ []string) error {
		return cli.List(p, page, out, render.Batches(p.Now()), "No batches: create one with "+
			"'rowlock batch create'.", func(limit uint32, cursor string) ([]render.Batch, cli.PageAnswer, error) {
			resp, err := c.BatchAPI.ListBatches(ctx, &rowlockv1.ListBatchesRequest{Limit: limit, Cursor: cursor, Stale: page.Stale})
			return render.NewBatches(resp.GetBatches()), resp, err
		})
	})
}

func closeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "close ID",
		Short: "Close a batch to new tasks",
		Long: `Close a batch to new tasks.

Callbacks are enqueued as soon as the batch has no unfinished tasks. Closing a closed batch has no effect.`,
		Example: "  rowlock batch close 000000000001A",
	}
	return batchCall(p, cmd, func(ctx context.Context, c *cli.Connection, id string) (*rowlockv1.Batch, error) {
		resp, err := c.BatchAPI.CloseBatch(ctx, &rowlockv1.CloseBatchRequest{Id: id, RequestId: cli.NewRequestID()})
		return resp.GetBatch(), err
	})
}

func cancelCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cancel ID",
		Short: "Close a batch and cancel its waiting and running tasks",
		Long: `Close a batch and cancel its waiting and running tasks.

Cancellation is asynchronous; use 'rowlock batch wait' to wait for it. Dead letters are kept. The on-complete
callback is enqueued afterward, but on-success is not. Cancelling a failed batch gives up its on-success callback
and ends its warning.`,
		Example: "  rowlock batch cancel 000000000001A",
	}
	return batchCall(p, cmd, func(ctx context.Context, c *cli.Connection, id string) (*rowlockv1.Batch, error) {
		resp, err := c.BatchAPI.CancelBatch(ctx, &rowlockv1.CancelBatchRequest{Id: id, RequestId: cli.NewRequestID()})
		if err == nil {
			fmt.Fprintf(p.Stderr, "Cancelling %s.\n", render.Count(int(resp.GetTasks()), "task"))
		}
		return resp.GetBatch(), err
	})
}

func waitCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wait ID",
		Short: "Wait for a batch to finish; exit with code 1 unless it succeeded",
		Long: `Wait for a batch to finish; exit with code 1 unless it succeeded.

It waits for the batch's tasks, but not for its callbacks.`,
		Example: "  rowlock batch wait 000000000001A --wait-timeout 1h",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	timeout := new(time.Duration)
	cli.WaitTimeoutVar(cmd.Flags(), timeout, "the batch continues")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cli.CheckWaitTimeout(*timeout, true); err != nil {
			return err
		}
		id, err := cli.BatchID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return awaitBatch(ctx, p, c, out, id, *timeout) })
	}
	return cmd
}

// awaitBatch waits for a batch to finish, and prints it. A timeout of 0 means no limit. It returns
// an error unless the batch succeeded.
func awaitBatch(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, id string, timeout time.Duration) error {
	waiting, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()
	info, err := c.Batches().Wait(waiting, id)
	late := err != nil && ctx.Err() == nil && waiting.Err() != nil
	if late && info == nil { // The timeout expired before the first response.
		info, err = c.Batches().Get(ctx, id)
	}
	switch {
	case late && info != nil:
		return cli.Exitf(cli.ExitFailed,
			"batch %s is %s, %d of %s unfinished, after %s (--wait-timeout)", id, info.State, info.Waiting+info.Running, render.Count(info.Total, "task"), timeout)
	case err != nil:
		return err
	}
	resp, err := c.BatchAPI.GetBatch(ctx, &rowlockv1.GetBatchRequest{Id: id})
	if err != nil {
		return err
	}
	b := resp.GetBatch()
	switch err := printBatch(p, out, b); {
	case err != nil:
		return err
	case b.GetOutcome() == client.BatchFailed:
		return cli.Exitf(cli.ExitFailed, "batch %s has failed: %s", id, b.GetOutcomeReason())
	case b.GetExpired():
		return cli.Exitf(cli.ExitFailed, "batch %s expired without being closed, so tasks may be missing", id)
	case b.GetCompleted() == b.GetTotal() && b.GetCancelRequested():
		return cli.Exitf(cli.ExitFailed, "batch %s was cancelled", id)
	case b.GetCompleted() == b.GetTotal():
		return nil
	}
	return cli.Exitf(cli.ExitFailed, "%d of %s of batch %s completed", b.GetCompleted(), render.Count(b.GetTotal(), "task"), id)
}
