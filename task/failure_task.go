package task

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A task with a FailureHandler creates a failure task in the transition that makes it a dead
// letter, so there is exactly one for each such transition. From then on the two are independent.
//
// Apply cannot read a payload that has been evicted. The failure task then has no payload of its
// own until the next checkpoint, which copies it within the state file; see TaskChange.PayloadFrom.

// FailureHandler describes the failure task of a task. The zero value means that there is none.
type FailureHandler struct {
	Kind  string
	Queue string // empty for the queue in which the task fails
}

// FailedTask describes the dead letter that a failure task reports.
type FailedTask struct {
	ID     ID
	Kind   string
	Queue  string // in which it failed
	Reason Reason
	Error  string
	// WaitingForQueue is the handler's queue, as long as the failure task is blocked because that
	// queue has no room.
	WaitingForQueue string
}

// Size returns the bytes of the handler's variable fields.
func (h FailureHandler) Size() int { return len(h.Kind) + len(h.Queue) }

func (h FailureHandler) append(b []byte) []byte {
	b = wire.AppendBytes(b, h.Kind)
	return wire.AppendBytes(b, h.Queue)
}

func (r *reader) failureHandler() FailureHandler {
	h := FailureHandler{
		Kind:  r.Text(),
		Queue: r.Text(),
	}
	if h.Kind == "" {
		r.Fail()
	}
	return h
}

// Size returns the bytes of the variable fields of f, which may be nil.
func (f *FailedTask) Size() int {
	if f == nil {
		return 0
	}
	return len(f.Kind) + len(f.Queue) + len(f.Error) + len(f.WaitingForQueue)
}

func (f *FailedTask) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(f.ID))
	b = wire.AppendBytes(b, f.Kind)
	b = wire.AppendBytes(b, f.Queue)
	b = append(b, byte(f.Reason))
	b = wire.AppendBytes(b, f.Error)
	return wire.AppendBytes(b, f.WaitingForQueue)
}

func (r *reader) failedTask() *FailedTask {
	return &FailedTask{
		ID:              ID(r.Uint()),
		Kind:            r.Text(),
		Queue:           r.Text(),
		Reason:          Reason(r.ByteMax(byte(ReasonDependency))),
		Error:           r.Text(),
		WaitingForQueue: r.Text(),
	}
}

func (f *FailedTask) clone() *FailedTask {
	if f == nil {
		return nil
	}
	return &FailedTask{
		ID: f.ID, Kind: strings.Clone(f.Kind), Queue: strings.Clone(f.Queue), Reason: f.Reason, Error: strings.Clone(f.Error),
		WaitingForQueue: strings.Clone(f.WaitingForQueue),
	}
}

// copied returns a copy of f without WaitingForQueue, for a task that is enqueued or imported and
// so is already in its queue.
func (f *FailedTask) copied() *FailedTask {
	f = f.clone()
	if f != nil {
		f.WaitingForQueue = ""
	}
	return f
}

// awaitedQueue returns the handler's queue if a failure task is blocked until that queue has room,
// or "" otherwise.
func (c *cold) awaitedQueue() string {
	if c.failure == nil {
		return ""
	}
	return c.failure.WaitingForQueue
}

// namedKind is the first requirement of every failure task. A session meets it by listing its
// kinds. No real label has an empty key.
var namedKind = Label{}

// createFailureTask creates the failure task of a task that has just become a dead letter in the
// queue from, if it has a handler.
//
// If the handler's queue has no room, the failure task is blocked in from. It takes the place of
// the dead letter there, so it exceeds no limit of either queue.
func (m *Machine) createFailureTask(dead *record, from *queue) {
	of := m.coldOf(dead)
	if of.handler.Kind == "" {
		return
	}
	failure := &FailedTask{ID: dead.id, Kind: m.kindOf(dead), Queue: from.name, Reason: m.tasks.extra(dead).reason}
	if failure.Reason == ReasonDependency && of.onFailure == ParentFailureCancel {
		return // it is a dead letter only so that its workflow can be retried
	}
	expiredByTTL := failure.Reason == ReasonExpired && !m.hasGivenUp(dead)
	if n := len(of.errors); n > 0 && !expiredByTTL && failure.Reason != ReasonDependency {
		failure.Error = of.errors[n-1].Message
	}
	q := from
	name := cmp.Or(of.handler.Queue, from.name)
	if name != from.name && (m.isAwaited(name) || !m.hasRoom(name, dead)) {
		failure.WaitingForQueue = name
	} else {
		q, _ = m.queueFor(name) // hasRoom has predicted the result
	}
	c := cold{labels: of.labels, trace: of.trace, failure: failure}
	if name == from.name && m.level >= levelInheritedKeys {
		c.fairKey = of.fairKey
	}
	if of.handler.Queue == "" && m.level >= levelInheritedKeys {
		c.require = of.require
	}
	priority := m.tasks.shape(dead).priority
	if failure.Reason == ReasonExpired && name == from.name && from.hasRate(c.fairKey) && m.level >= levelExpiredReportsYield {
		priority = 0 // otherwise the failure tasks would use up the rate, and make further tasks expire
	}

	s, r := m.tasks.Alloc()
	r.id = m.nextID
	r.enqueued = m.now
	m.nextID++
	r.payloadLen = dead.payloadLen
	r.payloadSum = dead.payloadSum
	if dead.payload != 0 {
		m.takePayload(r, m.arena.Get(dead.payload, int(dead.payloadLen)))
	}
	shape := shape{
		queue: q.number, kind: m.kinds.Acquire(of.handler.Kind), priority: priority,
		keys: m.dispatchKeys.acquire(m.dispatchKeysOf(&c), &m.requirements),
	}
	m.applyHandlerLimits(r, &shape, q)
	m.setCold(r, c)
	m.tasks.setShape(r, shape)
	m.index.Put(r.id, s)
	q.enqueued++
	q.live[None]++
	if failure.WaitingForQueue == "" {
		m.toPending(s, r)
		return
	}
	m.transit(s, r, Blocked)
	m.roomWaiters.add(name, r.id)
}

// hasRate reports whether a rate limits the starts of a queue's tasks with a fair key, which may be
// empty.
func (q *queue) hasRate(key string) bool {
	hasKeyRate := !q.settings.KeyRate.IsZero() || !q.limitedKeys.Get(key).ownLimits().Rate.IsZero()
	return !q.settings.Rate.IsZero() || (key != "" && hasKeyRate)
}

// applyHandlerLimits gives a failure task the limits of its queue, except the TTL: an outage that
// made the dead letter expire must not also discard the report.
func (m *Machine) applyHandlerLimits(r *record, s *shape, q *queue) {
	settings := q.settings
	settings.TTL = 0
	s.timeout = 0
	m.applyLimits(r, s, &NewTask{}, &settings)
}

// hasRoom reports whether the named queue, which need not exist, accepts a task with the payload of
// r.
func (m *Machine) hasRoom(name string, r *record) bool {
	if q := m.queueNames[name]; q != nil {
		return (q == m.queueOf(r) && r.state == Blocked) || (q.mode != QueueDraining && q.admits(int(r.payloadLen), nil))
	}
	return m.quotas.admitsQueue(name, nil) && m.canAddQueues(1, func(string) bool { return false })
}

// roomWaiters lists the blocked failure tasks by the queue that they wait for, sorted by its name.
// It is derived from the tasks. The entry of a task that has been cancelled or deleted is removed
// when it reaches the front.
type roomWaiters []queueWaiters

type queueWaiters struct {
	queue string
	tasks container.Heap[waitingTask, *waitingTask]
}

type waitingTask ID

func (w *waitingTask) Before(o *waitingTask) bool { return *w < *o }

func (l roomWaiters) find(queue string) (int, bool) {
	return slices.BinarySearchFunc(l, queue, func(w queueWaiters, name string) int { return cmp.Compare(w.queue, name) })
}

func (l *roomWaiters) add(queue string, id ID) {
	i, found := l.find(queue)
	if !found {
		*l = slices.Insert(*l, i, queueWaiters{queue: strings.Clone(queue)})
	}
	(*l)[i].tasks.Push(waitingTask(id))
}

// frontOf returns the slot of the oldest task in w, or 0 if that task no longer waits.
func (m *Machine) frontOf(w *queueWaiters) slot {
	if s := m.index.Get(ID(w.tasks[0])); s != 0 && m.tasks.At(s).state == Blocked {
		if c := m.coldOf(m.tasks.At(s)); c.awaitedQueue() == w.queue {
			return s
		}
	}
	return 0
}

// isAwaited reports whether a failure task waits for room in the named queue. It drops obsolete
// entries, in which members may differ.
func (m *Machine) isAwaited(queue string) bool {
	i, found := m.roomWaiters.find(queue)
	if !found {
		return false
	}
	for w := &m.roomWaiters[i]; len(w.tasks) > 0; w.tasks.Pop() {
		if m.frontOf(w) != 0 {
			return true
		}
	}
	m.roomWaiters = slices.Delete(m.roomWaiters, i, i+1)
	return false
}

// mayAdmitWaiters reports whether stepRoomWaiters has work.
func (m *Machine) mayAdmitWaiters() bool {
	return slices.ContainsFunc(m.roomWaiters, func(w queueWaiters) bool {
		s := m.frontOf(&w)
		return s == 0 || m.hasRoom(w.queue, m.tasks.At(s))
	})
}

// stepRoomWaiters moves up to limit blocked failure tasks to their queues, oldest first and within
// the budget. It runs after each command, so that producers cannot take the room first.
func (m *Machine) stepRoomWaiters(limit int) {
	if len(m.roomWaiters) == 0 || m.isClusterSuspended() {
		return
	}
	for i := range m.roomWaiters {
		w := &m.roomWaiters[i]
		for len(w.tasks) > 0 && limit > 0 && m.budget > 0 {
			s := m.frontOf(w)
			if s != 0 && !m.hasRoom(w.queue, m.tasks.At(s)) {
				break
			}
			w.tasks.Pop()
			if s != 0 {
				m.admitWaiter(s, m.tasks.At(s), w.queue)
				limit--
				m.budget--
			}
		}
	}
	m.roomWaiters = slices.DeleteFunc(m.roomWaiters, func(w queueWaiters) bool { return len(w.tasks) == 0 })
}

func (m *Machine) admitWaiter(s slot, r *record, name string) {
	if m.sweep(s, r) {
		return
	}
	q, _ := m.queueFor(name) // hasRoom has predicted the result
	m.touch(s, r)
	c := m.coldOf(r)
	c.failure.WaitingForQueue = ""
	m.setCold(r, c)
	if q != m.queueOf(r) {
		_ = m.moveTo(s, r, q) // cannot fail, because the task has no unique key
	}
	m.tasks.reshape(r, func(s *shape) { m.applyHandlerLimits(r, s, q) })
	m.toPending(s, r)
}
