package watch

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/slots"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// defaultWait and maxWait are the default and maximum timeouts of WaitTask.
	defaultWait = 30 * time.Second
	maxWait     = 60 // seconds
)

// WaitTask returns when the task has ended or has left the given state, or after a timeout.
func (s *Service) WaitTask(ctx context.Context, req *pb.WaitTaskRequest) (*pb.WaitTaskResponse, error) {
	id, err := message.TaskID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	wait := defaultWait
	if seconds := req.GetWaitSeconds(); seconds != 0 {
		if math.IsNaN(seconds) || seconds < 0 || seconds > maxWait {
			return nil, fault.Invalid("wait_seconds must be 0 to %d", maxWait)
		}
		wait = time.Duration(seconds * float64(time.Second))
	}
	leaves, ok := message.ParseState(req.GetLeavesState())
	if !ok && req.GetLeavesState() != pb.Task_unspecified || leaves.Finished() {
		return nil, fault.Invalid(
			"leaves_state must be scheduled, blocked, pending, running or dead_letter: finished tasks do not change state")
	}
	ctx, end := s.Within(ctx)
	defer end()
	out, err := s.wait(ctx, id, leaves, wait, req.GetOmitPayload())
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return out, err
}

// wait implements WaitTask. It registers the waiter before it first reads the task, so that no change is missed in between.
func (s *Service) wait(ctx context.Context, id task.ID, leaves task.State, d time.Duration, omit bool) (*pb.WaitTaskResponse, error) {
	team := access.From(ctx).Team()
	if !s.waiters.slots.Take(team, 1) {
		return nil, fault.ErrWaiters
	}
	defer s.waiters.slots.Release(team, 1)
	x := s.waiters.add(id, leaves)
	defer s.waiters.remove(x)
	timer := time.NewTimer(d)
	defer timer.Stop()
	// The first read is linearizable. Later reads follow events that this member has applied, so they can be stale reads.
	for stale, left, over := false, false, false; ; stale = true {
		t, at, err := node.ReadTask(ctx, s.node, id, stale)
		if err != nil {
			return nil, err
		}
		done := ended(t.State)
		if leaves != task.None {
			done = left || t.State != leaves
		}
		if done || over {
			return &pb.WaitTaskResponse{Task: message.ViewTask(&t, omit), Done: done, Position: at.String()}, nil
		}
		select {
		case n := <-x.notified:
			if n.err != nil {
				return nil, n.err
			}
			left = left || n.left
		case <-timer.C:
			over = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// leaderCheckInterval is how often, at least, waiters checks that this member is still the leader.
const leaderCheckInterval = 250 * time.Millisecond

// waiters tracks the WaitTask requests in progress. One goroutine scans the events for all of them, and is idle while there are none.
type waiters struct {
	node    Node
	metrics *Metrics
	slots   *slots.Pool
	wake    chan struct{} // signalled when the first waiter is added

	mu    sync.Mutex // guards the fields below; acquired before the state machine's lock
	byID  map[task.ID]map[*waiter]struct{}
	ids   map[task.ID]struct{} // the keys of byID
	count int
	at    task.Position // events have been scanned up to this position
	since uint64        // the state machine's EventsSince, which changes when the state is replaced
}

// waiter is one WaitTask request.
type waiter struct {
	id       task.ID
	leaves   task.State        // the state that the task must leave, or None to wait until it has ended
	notified chan notification // capacity 1
}

// notification tells a waiter to read its task again or, if err is set, to fail.
type notification struct {
	left bool // the awaited transition occurred
	err  error
}

func newWaiters(n Node, m *Metrics, limit int) *waiters {
	return &waiters{
		node: n, metrics: m, slots: slots.New(limit), wake: make(chan struct{}, 1),
		byID: map[task.ID]map[*waiter]struct{}{}, ids: map[task.ID]struct{}{},
	}
}

// add registers a waiter, which is notified of later events.
func (w *waiters) add(id task.ID, leaves task.State) *waiter {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count == 0 {
		w.at = task.EndOf(w.node.Applied())
		w.node.Machine(func(m *task.Machine) { w.since = m.EventsSince() })
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
	x := &waiter{id: id, leaves: leaves, notified: make(chan notification, 1)}
	if w.byID[id] == nil {
		w.byID[id] = map[*waiter]struct{}{}
		w.ids[id] = struct{}{}
	}
	w.byID[id][x] = struct{}{}
	w.count++
	w.metrics.waiters.Inc()
	return x
}

func (w *waiters) remove(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.byID[x.id], x)
	if len(w.byID[x.id]) == 0 {
		delete(w.byID, x.id)
		delete(w.ids, x.id)
	}
	w.count--
	w.metrics.waiters.Dec()
}

// run scans events and notifies waiters until ctx is done.
func (w *waiters) run(ctx context.Context) {
	for ctx.Err() == nil {
		next, waiting := w.next()
		if !waiting {
			select {
			case <-w.wake:
			case <-ctx.Done():
			}
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, leaderCheckInterval)
		err := w.node.AwaitApplied(bounded, next)
		cancel()
		if err == nil {
			w.processEvents()
		}
		if !w.node.Serving() {
			w.notifyAll(notification{err: node.NotLeader(w.node)})
		}
	}
}

// next returns the index of the next entry to scan, and whether there are any waiters.
func (w *waiters) next() (uint64, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.at.Index + 1, w.count > 0
}

// processEvents scans the new events and notifies the affected waiters.
func (w *waiters) processEvents() {
	w.mu.Lock()
	defer w.mu.Unlock()
	applied := task.EndOf(w.node.Applied())
	for {
		var events []task.Event
		var next task.Position
		var since uint64
		var err error
		w.node.Machine(func(m *task.Machine) {
			since = m.EventsSince()
			events, next, err = m.Events(&task.EventFilter{IDs: w.ids}, w.at, watchBatch, watchScan)
		})
		if err != nil || since != w.since { // events were missed, so every waiter must read its task
			w.at, w.since = applied, since
			w.notifyAllLocked(notification{})
			return
		}
		for i := range events {
			w.notifyFor(&events[i])
		}
		w.at = next
		if next.IsEnd() {
			break
		}
	}
	if w.at.Before(applied) {
		w.at = applied
	}
}

// notifyFor notifies the waiters that wait for e. The caller must hold mu.
func (w *waiters) notifyFor(e *task.Event) {
	for x := range w.byID[e.ID] {
		if x.wants(e) {
			x.notify(notification{left: true})
		}
	}
}

func (x *waiter) wants(e *task.Event) bool {
	if x.leaves != task.None {
		return e.From == x.leaves && e.To != x.leaves
	}
	return e.To == task.None || ended(e.To)
}

// ended reports whether s is a state that a task leaves only through manual action, if at all.
func ended(s task.State) bool { return s.Finished() || s == task.DeadLetter }

func (x *waiter) notify(n notification) {
	select {
	case x.notified <- n:
	default: // a notification is already pending
	}
}

// notifyAll sends n to every waiter.
func (w *waiters) notifyAll(n notification) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.notifyAllLocked(n)
}

func (w *waiters) notifyAllLocked(n notification) {
	for _, list := range w.byID {
		for x := range list {
			x.notify(n)
		}
	}
}
