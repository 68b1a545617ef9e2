package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/task"
)

// A call that changes something looks at the state first, or its caller has. A restore meanwhile makes it a call about another
// state, so each unary call is of the timeline that it began in.

type callKey struct{}

// call is what is known of a unary call while it is being answered.
type call struct {
	timeline uint64
	executed atomic.Bool // something of it
	replayed atomic.Bool // see Replayed
	caller   Caller      // nil: request IDs are shared
}

// BeginCall notes in which timeline a call begins: before it looks at anything.
func BeginCall(ctx context.Context, timeline uint64) context.Context {
	return context.WithValue(ctx, callKey{}, &call{timeline: timeline})
}

// Whole is the error of a call that ended with err. One that takes several steps, some of which were executed, isn't refused as if nothing
// had been done: it would be made once more, here or by another member.
func Whole(ctx context.Context, err error) error {
	if c, ok := ctx.Value(callKey{}).(*call); ok && c.executed.Load() && refuses(err) {
		return errPartly(err)
	}
	return err
}

// refuses reports whether a member didn't take a step of a call.
func refuses(err error) bool {
	_, moved := errors.AsType[*raftfsm.NotLeaderError](err)
	return moved || errors.Is(err, raftfsm.ErrStopped) || errors.Is(err, raftfsm.ErrOverloaded) ||
		errors.Is(err, raftfsm.ErrNoSpace) || errors.Is(err, raftfsm.ErrNoMemory)
}

// changes reports whether a command came to something.
func changes(r task.Result) bool {
	return r.Code.Err() == nil && (len(r.Items) == 0 || slices.ContainsFunc(r.Items, func(i task.Item) bool { return i.Code.Err() == nil }))
}

func errPartly(err error) error {
	return fault.Unavailable("unknown_outcome", "the request was only partly applied: retry the same request. %v", err)
}

// submitSeen replicates commands of a call; those of a stream, which outlives restores, are of the timeline in which they are proposed.
func submitSeen(ctx context.Context, n Writer, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	if err := Scope(ctx, n, cs...); err != nil {
		done(nil, err)
		return
	}
	cs, done = audited(ctx, cs, done)
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		n.SubmitSeen(c.timeline, cs, urgent, func(rs []task.Result, err error) {
			if slices.ContainsFunc(rs, changes) {
				c.executed.Store(true)
			}
			if slices.ContainsFunc(rs, func(r task.Result) bool { return r.Replayed }) {
				c.replayed.Store(true)
			}
			done(rs, err)
		})
		return
	}
	n.Submit(cs, urgent, done)
}

// Submit replicates commands, each of its own, and waits for all results. They share entries with whatever else is
// proposed at the time. A refusal is one of all of them: nobody must take a call for refused that has been executed in part.
func Submit(ctx context.Context, n Writer, cs []task.Command, urgent bool) ([]task.Result, error) {
	if len(cs) == 1 {
		return submitTogether(ctx, n, cs, urgent)
	}
	if err := permit.From(ctx).Commands(ctx, cs...); err != nil {
		return nil, err
	}
	type answer struct {
		at      int
		results []task.Result
		err     error
	}
	answers := make(chan answer, len(cs))
	for i, c := range cs {
		submitSeen(ctx, n, []task.Command{c}, urgent, func(rs []task.Result, err error) { answers <- answer{i, rs, err} })
	}
	results := make([]task.Result, len(cs))
	var refused error
	executed := 0
	for range cs {
		select {
		case a := <-answers:
			switch {
			case a.err == nil:
				results[a.at] = a.results[0]
				executed++
			case errors.Is(a.err, raftfsm.ErrUnknownOutcome):
				return nil, a.err
			default:
				refused = a.err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if refused != nil && executed > 0 {
		return nil, errPartly(refused)
	}
	if refused != nil {
		return nil, refused
	}
	return results, nil
}

// submitTogether replicates commands in one entry and waits for their results.
func submitTogether(ctx context.Context, n Writer, cs []task.Command, urgent bool) ([]task.Result, error) {
	if err := permit.From(ctx).Commands(ctx, cs...); err != nil {
		return nil, err
	}
	type answer struct {
		results []task.Result
		err     error
	}
	done := make(chan answer, 1)
	submitSeen(ctx, n, cs, urgent, func(rs []task.Result, err error) { done <- answer{rs, err} })
	select {
	case a := <-done:
		return a.results, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Propose replicates one command and returns its result, or the refusal of the whole command as an error.
func Propose(ctx context.Context, n Writer, c task.Command, urgent bool) (task.Result, error) {
	rs, err := submitTogether(ctx, n, []task.Command{c}, urgent)
	if err != nil {
		return task.Result{}, err
	}
	return rs[0], rs[0].Code.Err()
}

// Once makes a command idempotent by the caller's request ID, if it gave one.
func Once(requestID string, c task.Command) task.Command {
	if requestID == "" {
		return c
	}
	return &task.Request{ID: requestID, Command: c}
}

// OnceMore lets a caller make a call again that a restore came before, if it names nothing of the state and can be told from
// another: the tasks that are to be enqueued are wanted in the restored state as well, once. Whatever else was called may not be wanted
// any more, as a purge isn't that the restore undoes.
func OnceMore(err error, idempotent bool) error {
	if idempotent && errors.Is(err, raftfsm.ErrRestored) {
		return fault.New(codes.Aborted, fault.ReasonRestored, "%v", err)
	}
	return err
}
