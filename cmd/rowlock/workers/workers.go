package workers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock workers' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "workers",
		Short:   "Inspect, drain and evict workers",
		Example: "  rowlock workers list\n  rowlock workers drain mail-7 --wait",
	}
	cmd.AddCommand(listCommand(p), getCommand(p), drainCommand(p), evictCommand(p))
	return cmd
}

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [WORD...]",
		Short: "List worker sessions with their queues and running task counts",
		Long: `List worker sessions with their queues and running task counts.

With words, list only the workers that match all of them, by name, pool, queue, kind, label or session ID. A
worker's default name contains its host.`,
		Example: "  rowlock workers list -o json\n  rowlock workers list mail region=eu\n  rowlock workers list --lost",
		Args:    cli.Args(0, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	lost := cmd.Flags().Bool("lost", false, "list the workers whose sessions expired or were evicted, latest first")
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, words []string) error {
		req := &rowlockv1.ListWorkersRequest{Search: strings.Join(words, " ")}
		if *lost {
			req.LostLimit = math.MaxUint32
		}
		resp, err := c.WorkerAPI.ListWorkers(ctx, req)
		if err != nil {
			return err
		}
		none := "No workers are connected: start one with 'rowlock worker'."
		if out.People() && limitedToQueues(ctx, c) {
			none = "No workers are visible."
			defer fmt.Fprintln(p.Stderr, "Your access is limited to some queues. Workers that also serve other queues are hidden.")
		}
		if *lost {
			return cli.PrintList(out, render.LostWorkers(p.Now()), render.NewWorkers(resp.GetLost()), "No lost workers were found.")
		}
		if len(words) > 0 {
			none = "No connected workers match. To search the lost ones, add --lost."
		}
		return cli.PrintList(out, render.Workers(p.Now()), render.NewWorkers(resp.GetWorkers()), none)
	})
}

// limitedToQueues reports whether the caller may list the workers of only some queues. It depends
// on the caller's grants alone, and so reveals nothing about hidden workers. A server without
// WhoAmI has no such grants.
func limitedToQueues(ctx context.Context, c *cli.Connection) bool {
	who, err := c.AccessAPI.WhoAmI(ctx, &rowlockv1.WhoAmIRequest{})
	if err != nil || !who.GetAccessControl() || len(who.GetGrants()) == 0 {
		return false
	}
	return !slices.ContainsFunc(who.GetGrants(), func(g *rowlockv1.Grant) bool {
		return g.GetRole() != "worker" && (len(g.GetQueues()) == 0 || slices.Contains(g.GetQueues(), "*"))
	})
}

func getCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get SESSION|WORKER",
		Short: "Show a worker's queues, last heartbeat and running tasks",
		Long: `Show a worker's queues, last heartbeat and running tasks.

Specify the session ID, or the worker_id if it is unique.`,
		Example: "  rowlock workers get 12\n  rowlock workers get mail-7 -o json",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, args []string) error {
		resp, err := c.WorkerAPI.GetWorker(ctx, &rowlockv1.GetWorkerRequest{Worker: args[0], IncludeLost: true})
		if err != nil {
			return err
		}
		worker := &render.BusyWorker{Worker: render.NewWorker(resp.GetWorker()), Tasks: render.NewTasks(resp.GetTasks())}
		if worker.LostAt != nil {
			text := fmt.Sprintf("%s is lost: %s at %s, last seen at %s",
				worker.Title(), worker.State, render.Clock(worker.LostAt, p.Now()), render.Clock(worker.HeartbeatAt, p.Now()))
			return &cli.ExitError{Code: cli.ExitNotFound, Text: text}
		}
		return out.Print(worker, func(t *render.Table) { worker.Table(t, p.Now()) })
	})
}

// printWorker prints a worker after a change. Table output shows only its name and the outcome.
func printWorker(p *cli.Program, out *cli.Output, w *rowlockv1.Worker, outcome string) error {
	worker := render.NewWorker(w)
	return out.Print(worker, func(t *render.Table) { t.Row(worker.Title() + ": " + outcome) })
}

// heartbeatAge describes the time since a worker's last heartbeat.
func heartbeatAge(p *cli.Program, w *rowlockv1.Worker) string {
	if w.GetHeartbeatAt() == nil {
		return "no heartbeat since the leader changed"
	}
	return "last heartbeat " + render.Span(max(p.Now().Sub(w.GetHeartbeatAt().AsTime()), time.Duration(0))) + " ago"
}

func evictCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "evict SESSION|WORKER",
		Short: "Close a dead worker's session and requeue its tasks",
		Long: `Close a dead worker's session and requeue its tasks.

Use this to avoid waiting for the session to expire, by default 30 seconds after the last heartbeat. Eviction
does not count as an attempt, and later outcomes from the session are rejected. A started task that allows one
worker death becomes a dead letter instead.

If the worker is still alive, it stops its tasks and opens a new session, and requeued tasks may run twice. To
stop a healthy worker, use 'rowlock workers drain'.`,
		Example: "  rowlock workers evict 12 --yes\n  rowlock workers evict mail-7",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, args []string) error {
		resp, err := c.WorkerAPI.GetWorker(ctx, &rowlockv1.GetWorkerRequest{Worker: args[0]})
		if err != nil {
			return err
		}
		w := resp.GetWorker()
		if err := confirm.Ask(true, "close session %d of worker %s (%s), and release its %s",
			w.GetSessionId(), w.GetInfo().GetWorkerId(), heartbeatAge(p, w), render.Count(int(w.GetRunning()), "task")); err != nil {
			return err
		}
		// Evict by session ID, so that a session that the worker opened after the prompt is not
		// affected.
		gone, err := c.WorkerAPI.EvictWorker(ctx, &rowlockv1.EvictWorkerRequest{Worker: strconv.FormatUint(w.GetSessionId(), 10)})
		switch {
		case err == nil:
			w = gone.GetWorker()
		// NotFound means that the session has already ended, possibly by an attempt whose response
		// was lost.
		case !errors.Is(err, client.ErrNotFound):
			return err
		}
		return printEviction(out, w, gone.GetDeadLetterIds())
	})
}

// printEviction prints an evicted worker, and what became of its tasks.
func printEviction(out *cli.Output, w *rowlockv1.Worker, deadLetters []string) error {
	eviction := struct {
		render.Worker
		DeadLetterIDs []string `json:"dead_letter_ids,omitempty"`
	}{render.NewWorker(w), deadLetters}

	requeued := max(int(w.GetRunning())-len(deadLetters), 0)
	return out.Print(eviction, func(t *render.Table) {
		t.Row(eviction.Title() + ": evicted, " + render.Count(requeued, "task") + " requeued")
		render.OneDeathRows(t, deadLetters)
	})
}
