package permit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// AllQueues is the pattern that matches every queue.
const AllQueues = "*"

// Right is one kind of access to a set of queues.
type Right struct {
	Verb     string   // for error messages: "read ", "enqueue to "
	Role     string   // for error messages: the role that gives the right
	Patterns []string // empty means no queues
}

// covers reports whether the right includes a queue, or every queue that a pattern matches.
func (r Right) covers(queue string) bool { return task.MatchAnyQueue(r.Patterns, queue) }

// coversAll is false for an empty list: a resource whose queues are unknown requires a grant on all
// queues.
func (r Right) coversAll(queues []string) bool {
	if len(queues) == 0 {
		return r.covers(AllQueues)
	}
	return !slices.ContainsFunc(queues, func(queue string) bool { return !r.covers(queue) })
}

// Denial returns the error for a caller whose right does not cover an action. It names the missing
// role.
func (r Right) Denial(caller, action string) error {
	return fault.New(codes.PermissionDenied, "denied", "%s may not %s: that requires %s", caller, action, r.missing("there"))
}

// missing names the role that the caller lacks. If the caller has the right on other queues, it
// says where the role is needed, and lists them.
func (r Right) missing(where string) string {
	if len(r.Patterns) == 0 {
		return fmt.Sprintf("the %s role", r.Role)
	}
	return fmt.Sprintf("the %s role %s; it may %s%s", r.Role, where, r.Verb, strings.Join(r.Patterns, ", "))
}

// State is the replicated state in which references are resolved.
type State interface {
	// Read runs fn on this member's state. With stale false, that state includes every acknowledged
	// write, also on a follower.
	Read(ctx context.Context, stale bool, fn func(*raftfsm.View) error) error
}

// Permit holds the caller's rights for the duration of one request. The nil Permit is unrestricted:
// it stands for a caller whom the guard has authorized for all queues, or for the server's own
// background work.
//
// Its methods may be called concurrently, except for Commands, Tasks and RespondsAbout.
type Permit struct {
	Caller  string
	Method  Right // what the requested method does
	View    Right // seeing tasks without their contents
	Read    Right // seeing payloads, results, output and error messages
	Produce Right // enqueueing with the requested method
	Link    Right // enqueueing a task that changes or depends on other tasks
	Works   bool  // the method is for workers
	State   State

	consulted atomic.Bool
	denial    atomic.Pointer[error]
	tasks     map[task.ID]bool // authorized for Method by an earlier step of this request
	queue     string           // see RespondsAbout
}

type contextKey struct{}

// With returns a context that carries p.
func With(ctx context.Context, p *Permit) context.Context {
	return context.WithValue(ctx, contextKey{}, p)
}

// From returns the permit of a request.
func From(ctx context.Context) *Permit {
	p, _ := ctx.Value(contextKey{}).(*Permit)
	return p
}

// IsDenial reports whether err says that the caller lacks a right.
func IsDenial(err error) bool {
	f, ok := errors.AsType[*fault.Error](err)
	return ok && f.Reason == "denied"
}

// decide records the outcome of a check. A denial is final, even if the handler ignores it.
func (p *Permit) decide(err error) error {
	switch {
	case err == nil:
		p.consulted.Store(true)
	case IsDenial(err):
		p.denial.Store(new(err))
	}
	return err
}

func (p *Permit) deny(r Right, what string) error {
	return r.Denial(p.Caller, r.Verb+what)
}

// denyResource returns a denial that does not reveal the resource's queues, or whether it exists.
func (p *Permit) denyResource(r Right, kind string, name any) error {
	return fault.New(codes.PermissionDenied, "denied", "%s %v does not exist or is not accessible to %s: access requires %s",
		kind, name, p.Caller, r.missing("on its queues"))
}

// checkQueue checks a queue or pattern. The empty name means all queues.
func (p *Permit) checkQueue(r Right, name string) error {
	switch {
	case name == "" && !r.covers(AllQueues):
		return p.deny(r, "all queues (the request names no queue)")
	case !r.covers(name):
		return p.deny(r, strconv.Quote(name))
	}
	return nil
}

// resolve runs a check in one read of this member's state. That state may lack a resource that was
// just created, so a failure is confirmed on an up-to-date state.
func (p *Permit) resolve(ctx context.Context, check func(*raftfsm.View) error) error {
	if p.State.Read(ctx, true, check) == nil {
		return nil
	}
	return p.State.Read(ctx, false, check)
}
