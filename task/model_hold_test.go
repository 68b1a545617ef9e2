package task_test

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

func endOf(h task.ActiveHold) task.Time { return cmp.Or(h.Until, math.MaxInt64) }

// holdOn returns the hold that covers a task and ends last.
func (m *model) holdOn(t *modelTask) (last task.ActiveHold, held bool) {
	for _, target := range []task.HoldTarget{{Scope: task.HoldKey, Name: t.FairKey}, {Scope: task.HoldKind, Name: t.Kind}, {Scope: task.HoldQueue}} {
		if h, ok := m.queueOf(t).holds[target]; ok && waiting(t.State) && (!held || endOf(h) > endOf(last)) {
			last, held = h, true
		}
	}
	return last, held
}

func (m *model) isHeld(t *modelTask) bool {
	_, held := m.holdOn(t)
	return held
}

func (m *model) holdOfCommand(c *task.HoldTasks) task.ActiveHold {
	h := task.ActiveHold{Target: c.Target, Reason: c.Reason, SetBy: c.SetBy, SetAt: m.now}
	if c.For > 0 {
		h.Until = m.now + c.For
	}
	return h
}

// accepts reports whether a new hold takes the place of the target's current one.
func (q *modelQueue) accepts(h task.ActiveHold) bool {
	old, ok := q.holds[h.Target]
	return !ok || endOf(h) > endOf(old) || endOf(h) == endOf(old) && h.Task == 0
}

func (q *modelQueue) hold(h task.ActiveHold) {
	if q.accepts(h) {
		q.holds[h.Target] = h
	}
}

func (m *model) holdTasks(c *task.HoldTasks) task.Result {
	if m.level < task.LevelHolds {
		return task.Result{Code: task.Invalid}
	}
	m.ensureQueue(c.Queue).hold(m.holdOfCommand(c))
	return task.Result{}
}

// holdOwnKey places the hold of an outcome, and reports whether it has one.
func (m *model) holdOwnKey(t *modelTask, o task.Outcome) bool {
	if o.Hold == nil || o.Kind != task.OutcomeSnooze || o.Delay <= 0 || m.level < task.LevelHolds {
		return false
	}
	m.queueOf(t).hold(task.ActiveHold{
		Target: task.HoldTarget{Scope: task.HoldKey, Name: t.FairKey}, Until: m.now + o.Delay, Reason: o.Hold.Reason,
		SetBy: t.Worker, SetAt: m.now, Task: t.ID,
	})
	return true
}

// putBack returns a task to the front without counting its attempt. If its key is held, its ID decides its place.
func (m *model) putBack(t *modelTask) {
	m.toPending(t, true)
	if _, held := m.queueOf(t).holds[task.HoldTarget{Scope: task.HoldKey, Name: t.FairKey}]; held {
		t.ready = math.MinInt64 + int64(t.ID)
	}
}

func (m *model) liftHold(c *task.LiftHold) task.Result {
	q := m.queue(c.Queue)
	switch {
	case m.level < task.LevelHolds:
		return task.Result{Code: task.Invalid}
	case q == nil:
		return task.Result{Code: task.NoSuchQueue}
	}
	if _, ok := q.holds[c.Target]; !ok && q.openBreaker(c.Target) == nil {
		return task.Result{Items: []task.Item{{}}}
	}
	if q.openBreaker(c.Target) != nil {
		m.closeBreaker(q, c.Target)
	}
	m.endHold(q, c.Target)
	return task.Result{Items: []task.Item{{Other: 1}}}
}

func (m *model) endHold(q *modelQueue, target task.HoldTarget) {
	if delete(q.holds, target); m.inQueue(q, task.Pending, all) > 0 {
		m.announce(q.Name)
	}
}

// nextToEnd returns the hold that ends first. The queue is nil if no hold has an end.
func (m *model) nextToEnd() (queue *modelQueue, next task.ActiveHold) {
	for _, q := range m.allQueues() {
		for _, h := range q.holds {
			if endOf(h) < endOf(next) {
				queue, next = q, h
			}
		}
	}
	return queue, next
}

func (m *model) endDueHolds() {
	for q, h := m.nextToEnd(); q != nil && h.Until <= m.now; q, h = m.nextToEnd() {
		m.endHold(q, h.Target)
	}
}

// limitsOf returns the limits that apply to a fair key.
func (q *modelQueue) limitsOf(key string) task.KeyLimits {
	own := q.limits[key]
	return task.KeyLimits{MaxRunning: cmp.Or(own.MaxRunning, q.Settings.KeyMaxRunning), Rate: cmp.Or(own.Rate, q.Settings.KeyRate)}
}

func (m *model) setKeyLimits(c *task.SetKeyLimits) task.Result {
	if m.level < task.LevelHolds {
		return task.Result{Code: task.Invalid}
	}
	q := m.ensureQueue(c.Queue)
	for _, k := range c.Keys {
		isOpen := func() bool {
			at, ok := m.keyOpens(q, k.Key)
			return ok && at <= m.now
		}
		own, x, wasOpen := q.limits[k.Key], m.fairKey(q, k.Key), isOpen()
		oldRate := q.limitsOf(k.Key).Rate
		if k.SetMaxRunning {
			own.MaxRunning = k.Limits.MaxRunning
		}
		if k.SetRate {
			own.Rate = k.Limits.Rate
		}
		if q.limits[k.Key] = own; own == (task.KeyLimits{}) {
			delete(q.limits, k.Key)
		}
		x.busy = owed(oldRate, q.limitsOf(k.Key).Rate, x.busy, m.now)
		if !wasOpen && isOpen() && m.inQueue(q, task.Pending, sameKey(k.Key)) > 0 {
			m.announce(q.Name)
		}
	}
	return task.Result{}
}

// compareHolds compares the hold of every task, and the lists of every queue's keys.
func compareHolds(t reporter, r *replica, m *model) {
	t.Helper()
	for id, live := range m.live {
		got, _ := r.machine.View().HoldOn(id)
		want, _ := m.holdOn(live)
		same(t, fmt.Sprintf("hold on task %d", id), got, want)
	}
	for _, q := range m.allQueues() {
		if len(q.holds)+len(q.limits)+len(q.breakers) == 0 {
			continue
		}
		keys := m.keyViews(q)
		where := func(ok func(task.FairKey) bool) string {
			return showKeys(slices.DeleteFunc(slices.Clone(keys), func(k task.FairKey) bool { return !ok(k) }))
		}
		same(t, "held keys", showKeys(r.machine.View().HeldKeys(q.Name, "", 100)), where(func(k task.FairKey) bool { return k.Hold != nil }))
		same(t, "limited keys", showKeys(r.machine.View().LimitedKeys(q.Name, "", 100)), where(func(k task.FairKey) bool { return k.Limits != task.KeyLimits{} }))
		slices.SortStableFunc(keys, func(a, b task.FairKey) int { return cmp.Compare(b.Pending, a.Pending) })
		busiest, _ := r.machine.View().BusiestKeys(q.Name, nil, 100)
		same(t, "busiest keys", showKeys(busiest), showKeys(keys))
	}
}

// keyViews returns the keys of a queue that have tasks or controls, by name.
func (m *model) keyViews(q *modelQueue) (keys []task.FairKey) {
	names := slices.Collect(maps.Keys(q.limits))
	for target := range q.holds {
		if target.Scope == task.HoldKey {
			names = append(names, target.Name)
		}
	}
	for _, b := range q.openBreakers() {
		if b.Target.Scope == task.HoldKey {
			names = append(names, b.Target.Name)
		}
	}
	for _, t := range m.live {
		if t.Queue == q.Name && (t.State == task.Pending || t.State == task.Running) {
			names = append(names, t.FairKey)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		k := task.FairKey{
			Key: name, Limits: q.limits[name],
			Pending: uint64(m.inQueue(q, task.Pending, sameKey(name))), Running: uint64(m.inQueue(q, task.Running, sameKey(name))),
		}
		if h, ok := q.holds[task.HoldTarget{Scope: task.HoldKey, Name: name}]; ok {
			k.Hold = &h
		}
		if b := q.openBreaker(task.HoldTarget{Scope: task.HoldKey, Name: name}); b != nil {
			k.Breaker = &b.OpenBreaker
		}
		keys = append(keys, k)
	}
	return keys
}

func showKeys(keys []task.FairKey) (text string) {
	for _, k := range keys {
		text += fmt.Sprintf("%q: %d pending, %d running, %+v, %+v, %+v\n", k.Key, k.Pending, k.Running, k.Limits, k.Hold, k.Breaker)
	}
	return text
}

func (r random) holdTarget() task.HoldTarget {
	switch some(r, "scope", task.HoldKey, task.HoldKey, task.HoldKey, task.HoldKind, task.HoldKind, task.HoldQueue) {
	case task.HoldKey:
		return task.HoldTarget{Scope: task.HoldKey, Name: some(r, "key", "", "t1", "t2")}
	case task.HoldKind:
		return task.HoldTarget{Scope: task.HoldKind, Name: some(r, "kind", kindNames...)}
	default:
		return task.HoldTarget{Scope: task.HoldQueue}
	}
}

// control draws a command that changes a hold or the limits of keys.
func (r random) control() task.Command {
	queue := some(r, "queue", queueNames...)
	switch r.number("control", 0, 2) {
	case 0:
		return &task.HoldTasks{
			Queue: queue, Target: r.holdTarget(), For: some(r, "for", 0, 1, second, 5*second, hour), Reason: some(r, "reason", "", "why"), SetBy: "ann",
		}
	case 1:
		return &task.LiftHold{Queue: queue, Target: r.holdTarget()}
	}
	c := &task.SetKeyLimits{Queue: queue}
	for range r.number("keys", 1, 2) {
		c.Keys = append(c.Keys, task.KeyChange{
			Key: some(r, "key", "t1", "t2"), SetMaxRunning: some(r, "set max running", true, false), SetRate: some(r, "set rate", true, false),
			Limits: task.KeyLimits{MaxRunning: some(r, "max running", uint32(0), 1, 3), Rate: r.rate()},
		})
	}
	return c
}

// holdingSnooze draws the outcome of a handler that holds its key.
func (r random) holdingSnooze() task.Command {
	id := r.id("snooze", task.Running)
	return &task.Finish{Outcomes: []task.Outcome{{
		ID: id, Token: r.token(id), Kind: task.OutcomeSnooze, Delay: some(r, "delay", second, 0, 5*second, hour), Hold: &task.KeyHold{Reason: "429"},
	}}}
}

// TestHoldsMatchModel concentrates on holds and key limits in one queue, together with the other features that decide which task is
// leased. One replica restarts from its checkpoints.
func TestHoldsMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: task.LevelHolds},
			&task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}}})
		r := random{t, g.model}
		enqueue := func() task.Command {
			c := &task.Enqueue{}
			for range r.number("tasks", 1, 3) {
				n := r.newTask()
				n.Queue, n.FairKey = "q", some(r, "key", "", "t1", "t2")
				c.Tasks = append(c.Tasks, n)
			}
			return c
		}
		draws := []func() task.Command{
			enqueue, enqueue, r.lease, r.lease, r.lease, r.control, r.control, r.control, r.holdingSnooze, r.holdingSnooze, r.finish, r.tick,
			r.setLimits, r.setMode, r.move, r.reschedule, r.cancel, r.createBatch, r.openSession, r.expireSessions,
		}
		for range r.number("entries", 10, 40) {
			g.clock += some(r, "clock advances", 0, 0, second, 3*second)
			g.apply(t, terms[0], some(r, "command", draws...)())
			if saver := g.replicas[1]; r.number("restart", 0, 9) == 9 {
				same(t, "checkpoint", saver.checkpoint(), nil)
				same(t, "restart", saver.restart(), nil)
			}
		}
		g.check(t)
	})
}
