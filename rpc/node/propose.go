package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// A write is based on state that the handler or the client read earlier. If a restore replaces that
// state in between, the write could affect the wrong tasks. Each unary request is therefore bound
// to the timeline in which it began.

type callKey struct{}

// call is the state of a unary request in progress.
type call struct {
	timeline uint64
	applied  atomic.Bool // at least one of its commands has taken effect
	replayed atomic.Bool // see Replayed
	caller   Caller      // if nil, request IDs are shared by all callers
}

// BeginCall binds a request to a timeline. It must be called before the request reads any state.
func BeginCall(ctx context.Context, timeline uint64) context.Context {
	return context.WithValue(ctx, callKey{}, &call{timeline: timeline})
}

// Whole returns the error to report for a request that failed with err. A rejection tells the
// client or the forwarder that nothing was applied, so they would repeat the request. If an earlier
// command of the request took effect, Whole therefore reports an unknown outcome instead.
func Whole(ctx context.Context, err error) error {
	if c, ok := ctx.Value(callKey{}).(*call); ok && c.applied.Load() && isRejection(err) {
		return errPartlyApplied(err)
	}
	return err
}

// NeverRefused is like Whole, but for any refusal. It is for requests that clients send again under
// a new identity when they are refused: in halves, or in another producer session.
func NeverRefused(ctx context.Context, err error) error {
	if c, ok := ctx.Value(callKey{}).(*call); ok && c.applied.Load() && fault.IsRefusal(err) {
		return errPartlyApplied(err)
	}
	return err
}

// isRejection reports whether err means that the member did not accept a proposal.
func isRejection(err error) bool {
	_, moved := errors.AsType[*raftfsm.NotLeaderError](err)
	_, overQuota := errors.AsType[*task.QuotaError](err)
	return moved || overQuota || errors.Is(err, raftfsm.ErrStopped) || errors.Is(err, raftfsm.ErrOverloaded) ||
		errors.Is(err, raftfsm.ErrNoSpace) || errors.Is(err, raftfsm.ErrNoMemory)
}

// hadEffect reports whether a command succeeded, at least for one of its items.
func hadEffect(r task.Result) bool {
	return r.Code.Err() == nil && (len(r.Items) == 0 || slices.ContainsFunc(r.Items, func(i task.Item) bool { return i.Code.Err() == nil }))
}

// isAuditNote reports whether a command only records a request, as it does after a rejection.
func isAuditNote(c task.Command) bool {
	a, ok := c.(*task.Audited)
	return ok && a.Command == nil
}

func errPartlyApplied(err error) error {
	return fault.Unavailable("unknown_outcome", "the request was only partly applied: retry the same request. %v", err)
}

// submitSeen replicates commands in the timeline of their unary request. A stream can outlive a
// restore, so its commands use the current timeline.
func submitSeen(ctx context.Context, n Writer, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	cs, done = audited(ctx, cs, done)
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		n.SubmitSeen(c.timeline, cs, urgent, func(rs []task.Result, err error) {
			if slices.ContainsFunc(rs, hadEffect) && !isAuditNote(cs[0]) {
				c.applied.Store(true)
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

// Submit replicates each command separately and waits for all results. The commands may share
// entries with other proposals. It returns a rejection only if all commands were rejected, so that
// a partly applied request is never mistaken for one that had no effect.
func Submit(ctx context.Context, n Writer, cs []task.Command, urgent bool) ([]task.Result, error) {
	if len(cs) == 1 {
		return submitTogether(ctx, n, cs, urgent)
	}
	return admitted(ctx, n, cs, func() ([]task.Result, error) { return submitEach(ctx, n, cs, urgent) })
}

func submitEach(ctx context.Context, n Writer, cs []task.Command, urgent bool) ([]task.Result, error) {
	type outcome struct {
		at      int
		results []task.Result
		err     error
	}
	outcomes := make(chan outcome, len(cs))
	for i, c := range cs {
		submitSeen(ctx, n, []task.Command{c}, urgent, func(rs []task.Result, err error) { outcomes <- outcome{i, rs, err} })
	}
	results := make([]task.Result, len(cs))
	var refused error
	applied := 0
	for range cs {
		select {
		case a := <-outcomes:
			switch {
			case a.err == nil:
				results[a.at] = a.results[0]
				applied++
			case errors.Is(a.err, raftfsm.ErrUnknownOutcome):
				return nil, a.err
			default:
				refused = a.err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if refused != nil && applied > 0 {
		return nil, errPartlyApplied(refused)
	}
	if refused != nil {
		return nil, refused
	}
	return results, nil
}

// submitTogether replicates commands in one entry and waits for their results.
func submitTogether(ctx context.Context, n Writer, cs []task.Command, urgent bool) ([]task.Result, error) {
	return admitted(ctx, n, cs, func() ([]task.Result, error) { return submitAdjacent(ctx, n, cs, urgent) })
}

func submitAdjacent(ctx context.Context, n Writer, cs []task.Command, urgent bool) ([]task.Result, error) {
	type outcome struct {
		results []task.Result
		err     error
	}
	done := make(chan outcome, 1)
	submitSeen(ctx, n, cs, urgent, func(rs []task.Result, err error) { done <- outcome{rs, err} })
	select {
	case a := <-done:
		return a.results, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Propose replicates one command and returns its result. If the command as a whole is rejected, its
// code is returned as the error.
func Propose(ctx context.Context, n Writer, c task.Command, urgent bool) (task.Result, error) {
	rs, err := submitTogether(ctx, n, []task.Command{c}, urgent)
	if err != nil {
		return task.Result{}, err
	}
	return rs[0], rs[0].Code.Err()
}

// Once makes a command idempotent under requestID. It returns c unchanged if requestID is empty.
func Once(requestID string, c task.Command) task.Command {
	if requestID == "" {
		return c
	}
	return &task.Request{ID: requestID, Command: c}
}

// OnceMore makes a request that a restore interrupted retryable, if it is idempotent. Use it only
// for requests that refer to no existing state, such as enqueues, whose tasks are also wanted in
// the restored state. Other requests must not be retried automatically. For example, the restore
// may be meant to undo a purge.
func OnceMore(err error, idempotent bool) error {
	if idempotent && errors.Is(err, raftfsm.ErrRestored) {
		return fault.New(codes.Aborted, fault.ReasonRestored, "%v", err)
	}
	return err
}

// MaxRounds limits how many times a command is proposed when the state that it was built from
// keeps changing, for example because parents finish. Usually the second round succeeds. Each
// further one means that the state has changed again between a read and the proposal.
const MaxRounds = 4
