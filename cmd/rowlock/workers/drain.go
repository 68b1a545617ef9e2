package workers

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// drainPoll is the polling interval of 'workers drain --wait'.
	drainPoll = 250 * time.Millisecond
	// drainLinger is how long the command waits for an idle worker to disconnect.
	drainLinger = 5 * time.Second
)

func drainCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain SESSION|WORKER",
		Short: "Let a worker finish its tasks and exit",
		Long: `Let a worker finish its tasks and exit.

'rowlock worker' and Go SDK workers are notified immediately. Other workers receive session_draining from
their next Lease request. A worker that is restarted, for example by a Deployment, gets a new session.

Draining survives server restarts and leader changes. To requeue tasks that take too long, use 'rowlock stuck
reset ID' or 'rowlock workers evict'.`,
		Example: "  rowlock workers drain mail-7\n  rowlock workers drain 12 --wait --wait-timeout 10m",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	wait := cmd.Flags().Bool("wait", false, "wait until the worker has finished its tasks and disconnected")
	timeout := new(time.Duration)
	cli.WaitTimeoutVar(cmd.Flags(), timeout, "the worker continues to drain")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cli.CheckWaitTimeout(*timeout, *wait); err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.WorkerAPI.DrainWorker(ctx, &rowlockv1.DrainWorkerRequest{Worker: args[0]})
			if err != nil {
				return err
			}
			w := resp.GetWorker()
			if !*wait {
				return printWorker(p, out, w, fmt.Sprintf("accepts no new tasks, %s to finish", render.Count(int(w.GetRunning()), "task")))
			}
			return waitForDrain(ctx, p, c, out, w, *timeout)
		})
	}
	return cmd
}

// waitForDrain waits until a worker's session ends. A session that stays open without tasks for
// drainLinger also counts as drained, because some workers do not exit when they are drained.
func waitForDrain(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, w *rowlockv1.Worker, timeout time.Duration) error {
	waiting, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()
	id := strconv.FormatUint(w.GetSessionId(), 10)
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	idle := time.Time{}
	for {
		resp, err := c.WorkerAPI.GetWorker(waiting, &rowlockv1.GetWorkerRequest{Worker: id})
		switch {
		case errors.Is(err, client.ErrNotFound):
			w.Running = 0
			return printWorker(p, out, w, "drained and disconnected")
		case waiting.Err() != nil && ctx.Err() == nil:
			return cli.Exitf(cli.ExitFailed, "worker %s is still running %s after %s (--wait-timeout) and continues to drain; "+
				"see 'rowlock workers get %s'",
				w.GetInfo().GetWorkerId(), render.Count(int(w.GetRunning()), "task"), timeout, id)
		case err != nil:
			return err
		}
		w = resp.GetWorker()
		if w.GetRunning() > 0 {
			idle = time.Time{}
		} else if idle.IsZero() {
			idle = p.Now()
		} else if p.Now().Sub(idle) > drainLinger {
			return printWorker(p, out, w, "drained, but its session is still open: stop the worker")
		}
		select {
		case <-tick.C:
		case <-waiting.Done():
		}
	}
}
