package node

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// restoredNode is a node whose state has been restored.
type restoredNode struct {
	Node
	timeline uint64
}

func (a restoredNode) Submit(cs []task.Command, _ bool, done func([]task.Result, error)) {
	done(make([]task.Result, len(cs)), nil)
}

func (a restoredNode) SubmitSeen(timeline uint64, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	if timeline != a.timeline {
		done(nil, raftfsm.ErrRestored)
		return
	}
	a.Submit(cs, urgent, done)
}

// TestRequestsAreBoundToTheirTimeline checks that a unary request proposes in the timeline in which it began, and a stream in the current
// one.
func TestRequestsAreBoundToTheirTimeline(t *testing.T) {
	n := restoredNode{timeline: 2}
	one, two := []task.Command{&task.Tick{}}, []task.Command{&task.Tick{}, &task.Tick{}}
	for name, c := range map[string]struct {
		ctx  context.Context
		want error
	}{
		"before the restore": {BeginCall(t.Context(), 1), raftfsm.ErrRestored},
		"behind it":          {BeginCall(t.Context(), 2), nil},
		"a stream":           {t.Context(), nil},
	} {
		for _, cs := range [][]task.Command{one, two} {
			if _, err := Submit(c.ctx, n, cs, false); !errors.Is(err, c.want) {
				t.Errorf("%s: %d commands: %v, want %v", name, len(cs), err, c.want)
			}
		}
	}
}

// firstOnlyNode is a node that rejects all commands but the first.
type firstOnlyNode struct {
	Node
	n int
}

func (p *firstOnlyNode) SubmitSeen(_ uint64, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	p.Submit(cs, urgent, done)
}

func (p *firstOnlyNode) Submit(cs []task.Command, _ bool, done func([]task.Result, error)) {
	if p.n++; p.n > 1 {
		done(nil, raftfsm.ErrOverloaded)
		return
	}
	done(make([]task.Result, len(cs)), nil)
}

// A partly applied request must not be reported as rejected, because the caller has to retry it.
func TestPartlyAppliedRequestHasUnknownOutcome(t *testing.T) {
	n := &firstOnlyNode{}
	cs := []task.Command{&task.Tick{}, &task.Tick{}}
	if _, err := Submit(t.Context(), n, cs, false); fault.Status(err).Code() != codes.Unavailable || fault.Reason(fault.Status(err)) != "unknown_outcome" {
		t.Errorf("got %v, want an unknown outcome", err)
	}
	if _, err := Submit(t.Context(), n, cs, false); !errors.Is(err, raftfsm.ErrOverloaded) {
		t.Errorf("got %v, want the refusal of both", err)
	}
}

// TestOnlyIdempotentRequestsRetryAfterRestore checks that OnceMore makes only an idempotent request retryable after a restore.
func TestOnlyIdempotentRequestsRetryAfterRestore(t *testing.T) {
	for idempotent, want := range map[bool]codes.Code{true: codes.Aborted, false: codes.FailedPrecondition} {
		if s := fault.Status(OnceMore(raftfsm.ErrRestored, idempotent)); s.Code() != want || fault.Reason(s) != fault.ReasonRestored {
			t.Errorf("idempotent %t: %v", idempotent, s)
		}
	}
}
