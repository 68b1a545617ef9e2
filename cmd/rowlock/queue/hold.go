package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// targetUsage ends the usage line of a command with targetFlags.
const targetUsage = " QUEUE (--fair-key KEY | --kind KIND | --whole-queue)"

// single is a string flag that cannot be repeated. Keeping only the last value would silently leave
// the other keys unchanged.
type single string

func (s *single) String() string { return string(*s) }
func (*single) Type() string     { return "string" }

func (s *single) Set(value string) error {
	if *s != "" && string(*s) != value {
		return errors.New("the flag can be given only once: run the command once for each value")
	}
	*s = single(value)
	return nil
}

// targetFlags select the tasks of a hold. There is no default, so a missing or empty key never
// selects other tasks.
type targetFlags struct {
	key, kind                 single
	noKey, noKind, wholeQueue bool
}

func (f *targetFlags) add(flags *pflag.FlagSet) {
	flags.Var(&f.key, "fair-key", "the tasks with this fair key")
	flags.BoolVar(&f.noKey, "no-fair-key", false, "the tasks without a fair key")
	flags.Var(&f.kind, "kind", "the tasks of this kind")
	flags.BoolVar(&f.noKind, "no-kind", false, "the tasks without a kind")
	flags.BoolVar(&f.wholeQueue, "whole-queue", false, "all tasks of the queue")
}

func (f *targetFlags) target(flags *pflag.FlagSet) (*rowlockv1.HoldTarget, error) {
	if err := cli.AtMostOne(flags, "fair-key", "no-fair-key", "kind", "no-kind", "whole-queue"); err != nil {
		return nil, err
	}
	switch {
	case f.key != "" || f.noKey:
		return &rowlockv1.HoldTarget{Target: &rowlockv1.HoldTarget_FairKey{FairKey: string(f.key)}}, nil
	case f.kind != "" || f.noKind:
		return &rowlockv1.HoldTarget{Target: &rowlockv1.HoldTarget_Kind{Kind: string(f.kind)}}, nil
	case f.wholeQueue:
		return &rowlockv1.HoldTarget{Target: &rowlockv1.HoldTarget_WholeQueue{WholeQueue: true}}, nil
	}
	return nil, cli.Usagef("select the tasks with --fair-key, --no-fair-key, --kind, --no-kind or --whole-queue")
}

func holdCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "hold" + targetUsage,
		Short: "Keep the tasks of a fair key, a kind or a whole queue from starting",
		Long: `Keep the tasks of a fair key, a kind or a whole queue from starting.

Held tasks are still accepted, keep their order, and use no attempt and no worker. Their time to live keeps
running. Running tasks continue. The hold ends after --for, or with 'rowlock queue lift'. It never shortens
an earlier hold on the same tasks.`,
		Example: "  rowlock queue hold sync --fair-key acme --for 20m --reason 'their API is down'\n  rowlock queue hold sync --kind export",
		Args:    cli.Args(1, 1),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	var selected targetFlags
	selected.add(cmd.Flags())
	length := cmd.Flags().Duration("for", 0, "how long the hold lasts (default: until it is lifted)")
	reason := cmd.Flags().Lookup("reason")
	reason.Usage = "reason to show with the hold and to record in the audit log, up to 256 bytes"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := selected.target(cmd.Flags())
		if err != nil {
			return err
		}
		request := &rowlockv1.HoldTasksRequest{Name: args[0], Target: target, Reason: reason.Value.String(), RequestId: cli.NewRequestID()}
		if cmd.Flags().Changed("for") {
			if *length <= 0 {
				return cli.Usagef("--for %s: want more than 0s, or omit it to hold the tasks until the hold is lifted", *length)
			}
			request.ForSeconds = new(length.Seconds())
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			if err := c.RequireFeatureLevel(ctx, protocol.LevelHolds, "a hold"); err != nil {
				return err
			}
			created := isNew(ctx, c, out, args[0])
			resp, err := c.QueueAPI.HoldTasks(ctx, request)
			if err != nil {
				return err
			}
			warnCreated(p, created, args[0])
			warnUnusedKey(ctx, p, c, args[0], string(selected.key))
			hold := render.Hold{Target: render.NewHoldTarget(target), Until: new(p.Now().UTC())} // it may have ended already
			if resp.GetHold() != nil {
				hold = render.NewHold(resp.GetHold())
			}
			if *length > 0 && outlasts(hold, *length) {
				fmt.Fprintln(p.Stderr, "An earlier hold ends later, and stays in force. To shorten it, lift it first.")
			}
			return out.Print(hold, func(t *render.Table) { hold.Table(t, p.Now()) })
		})
	}
	return cmd
}

// outlasts reports whether a hold was set for longer than d.
func outlasts(h render.Hold, d time.Duration) bool {
	return h.Until == nil || h.SetAt != nil && h.Until.Sub(*h.SetAt)-d > time.Millisecond
}

// warnUnusedKey warns about a key that may be mistyped, because the intended customer's tasks then
// keep starting.
func warnUnusedKey(ctx context.Context, p *cli.Program, c *cli.Connection, queue, key string) {
	if key == "" {
		return
	}
	k, err := readKey(ctx, c, queue, key)
	if err == nil && k.Pending+k.Running == 0 {
		fmt.Fprintf(p.Stderr, "No pending or running task has the fair key %q. If it is a typo, 'rowlock queue keys %s' lists the keys.\n", key, queue)
	}
}

func liftCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lift" + targetUsage,
		Short: "End a hold or close a circuit breaker, so that its tasks resume",
		Long: `End a hold or close a circuit breaker, so that its tasks resume.

Select the tasks as for 'rowlock queue hold'. Other holds remain, even if they cover the same tasks, and so
does a pause. It is not an error if there is no such hold.

If the kind or fair key has an open circuit breaker, that closes too. It opens again if tasks keep failing; to
prevent that, use 'rowlock queue set QUEUE --breaker off'.`,
		Example: "  rowlock queue lift sync --fair-key acme\n  rowlock queue lift mail --kind send",
		Args:    cli.Args(1, 1),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	var selected targetFlags
	selected.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := selected.target(cmd.Flags())
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			if err := c.RequireFeatureLevel(ctx, protocol.LevelHolds, "a hold"); err != nil {
				return err
			}
			hadBreaker := out.People() && hasOpenBreaker(ctx, c, args[0], target)
			resp, err := c.QueueAPI.LiftHold(ctx, &rowlockv1.LiftHoldRequest{Name: args[0], Target: target, RequestId: cli.NewRequestID()})
			if err != nil {
				return err
			}
			text := fmt.Sprintf("The hold on %s was lifted.", render.NewHoldTarget(target))
			if hadBreaker {
				text = fmt.Sprintf("The circuit breaker of %s was closed, and any hold was lifted.", render.NewHoldTarget(target))
			} else if !resp.GetLifted() {
				text = fmt.Sprintf("There is no hold on %s, and no open circuit breaker. 'rowlock queue get %s' shows both.", render.NewHoldTarget(target), args[0])
			}
			return out.Print(map[string]bool{"lifted": resp.GetLifted()}, func(t *render.Table) { t.Line(text) })
		})
	}
	return cmd
}

// hasOpenBreaker reports whether a target is known to have an open circuit breaker.
func hasOpenBreaker(ctx context.Context, c *cli.Connection, queue string, target *rowlockv1.HoldTarget) bool {
	request := &rowlockv1.ListKeysRequest{Name: queue, FairKey: new(target.GetFairKey())}
	resp, err := c.QueueAPI.ListKeys(ctx, request)
	return err == nil && slices.ContainsFunc(breakersOf(resp), func(breaker *rowlockv1.Breaker) bool {
		return proto.Equal(breaker.GetTarget(), target)
	})
}

// shownKeyHolds is the number of held keys that are shown with a queue.
const shownKeyHolds = 10

// addHolds adds a queue's holds to its output form.
func addHolds(ctx context.Context, c *cli.Connection, q *render.Queue, stale bool) error {
	if q.Held == nil {
		return nil
	}
	resp, err := c.QueueAPI.ListKeys(ctx, &rowlockv1.ListKeysRequest{Name: q.Name, Only: onlyHeld, Limit: shownKeyHolds, Stale: stale})
	for _, h := range resp.GetHolds() {
		q.Holds = append(q.Holds, render.NewHold(h))
	}
	for _, k := range resp.GetKeys() {
		q.Holds = append(q.Holds, render.NewHold(k.GetHold()))
	}
	q.MoreHolds = resp.GetNextCursor() != ""
	return err
}
