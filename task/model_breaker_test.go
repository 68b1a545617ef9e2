package task_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// servicesLevel is the feature level that introduces breakers, give_up_after and costs.
const servicesLevel = 12

type modelBreaker struct {
	task.OpenBreaker // OpenedAt is 0 while it is closed
	queue            *modelQueue
	failures, probes int
	activeAt         task.Time
	took             task.Duration
}

// breakerTarget returns the target whose breaker covers a task, or the zero value.
func (m *model) breakerTarget(t *modelTask) task.HoldTarget {
	switch mode := m.queueOf(t).Settings.Breaker; {
	case mode == task.BreakerKind:
		return task.HoldTarget{Scope: task.HoldKind, Name: t.Kind}
	case mode == task.BreakerKey && t.FairKey != "":
		return task.HoldTarget{Scope: task.HoldKey, Name: t.FairKey}
	}
	return task.HoldTarget{}
}

func (q *modelQueue) openBreaker(target task.HoldTarget) *modelBreaker {
	if b := q.breakers[target]; b != nil && b.OpenedAt != 0 {
		return b
	}
	return nil
}

func (q *modelQueue) isPaused(target task.HoldTarget) bool {
	b := q.openBreaker(target)
	return b != nil && b.NextProbe != 0
}

func (q *modelQueue) sortedBreakers() []*modelBreaker {
	return slices.SortedFunc(maps.Values(q.breakers), func(a, b *modelBreaker) int {
		return cmp.Compare(a.Target.Name, b.Target.Name)
	})
}

func (q *modelQueue) openBreakers() (list []task.OpenBreaker) {
	for _, b := range q.sortedBreakers() {
		if b.OpenedAt != 0 {
			list = append(list, b.OpenBreaker)
		}
	}
	return list
}

// countForBreaker is called before a failure that is not permanent is recorded.
func (m *model) countForBreaker(t *modelTask, text string) {
	q, target := m.queueOf(t), m.breakerTarget(t)
	failedSinceSet := len(t.Errors) > 0 && t.Errors[len(t.Errors)-1].At >= q.breakerSetAt
	isFirst := t.Failures == 0 || !failedSinceSet
	if target.Scope == 0 || q.breakers[target] == nil && !isFirst {
		return
	}

	b := cmp.Or(q.breakers[target], &modelBreaker{queue: q})
	q.breakers[target] = b
	b.Target = target
	b.LastTask = t.ID
	b.LastError = text[:min(len(text), 256)]
	b.activeAt = m.now
	b.took = m.now - t.StartedAt
	if isFirst {
		b.failures++
	}
	if b.failures == 5 && b.OpenedAt == 0 {
		b.OpenedAt = m.now
		m.pauseTarget(b)
	}
}

func (m *model) pauseTarget(b *modelBreaker) {
	tenth := min(max((m.now-b.OpenedAt)/10, second/10), 30*second)
	b.NextProbe = m.now + max(tenth, b.took/2)
}

func (m *model) resumeTarget(b *modelBreaker) {
	b.NextProbe = 0
	if b.OpenedAt != 0 && m.inQueue(b.queue, task.Pending, all) > 0 {
		m.announce(b.queue.Name)
	}
}

func (m *model) closeBreaker(q *modelQueue, target task.HoldTarget) {
	if b := q.breakers[target]; b != nil {
		m.resumeTarget(b)
		delete(q.breakers, target)
	}
}

// isPlainSnooze reports whether the handler itself has chosen to snooze, without a hold.
func isPlainSnooze(o task.Outcome) bool {
	return o.Kind == task.OutcomeSnooze && o.Hold == nil && len(o.Data) == 0 && o.Revoke == task.NotRevoked
}

// isNoProbe reports whether a lease is the first attempt of a failure task under a fair key's breaker.
func (m *model) isNoProbe(t *modelTask) bool {
	return m.level >= rerunLevel && t.Failure != nil && len(t.Errors) == 0 && m.breakerTarget(t).Scope == task.HoldKey
}

func (m *model) closeOnSuccess(t *modelTask, o task.Outcome) {
	isReport := t.Failure != nil && m.breakerTarget(t).Scope == task.HoldKey && m.level >= inheritedKeysLevel
	if (o.Kind == task.OutcomeComplete || isPlainSnooze(o)) && !isReport {
		m.closeBreaker(m.queueOf(t), m.breakerTarget(t))
	}
}

func (m *model) setBreakerMode(q *modelQueue, mode task.BreakerMode) {
	if mode == q.Settings.Breaker {
		return
	}
	for target := range q.breakers {
		m.closeBreaker(q, target)
	}
	q.Settings.Breaker = mode
	q.breakerSetAt = m.now
}

// nextBreaker returns the breaker that next changes by itself, or nil.
func (m *model) nextBreaker() (next *modelBreaker, at task.Time) {
	for _, q := range m.allQueues() {
		for _, b := range q.sortedBreakers() {
			idle := b.activeAt + hour
			if due := min(idle, cmp.Or(b.NextProbe, idle)); next == nil || due < at {
				next, at = b, due
			}
		}
	}
	return next, at
}

func (m *model) advanceBreakers() {
	for b, at := m.nextBreaker(); b != nil && at <= m.now; b, at = m.nextBreaker() {
		m.resumeTarget(b)
		if b.activeAt+hour <= m.now {
			m.closeBreaker(b.queue, b.Target)
		}
	}
}

// probeFor returns the task that a session receives in place of next.
func (m *model) probeFor(s *modelSession, next *modelTask) *modelTask {
	b := m.queueOf(next).openBreaker(m.breakerTarget(next))
	if b == nil || b.probes%2 == 0 || m.isNoProbe(next) {
		return next
	}
	var newest *modelTask
	for _, t := range m.eligible(s, next.Queue) {
		isAhead := func(o *modelTask) bool { return o.lane() == t.lane() && o.ready < t.ready }
		overtakes := t.SingletonKey != "" && slices.ContainsFunc(m.rivals(t), isAhead)
		qualifies := m.breakerTarget(t) == b.Target && len(t.Errors) == 0 && !overtakes
		if qualifies && (newest == nil || t.ready > newest.ready) {
			newest = t
		}
	}
	return cmp.Or(newest, next)
}

func (m *model) countProbe(t *modelTask) {
	if b := m.queueOf(t).openBreaker(m.breakerTarget(t)); b != nil && !m.isNoProbe(t) {
		b.probes++
		b.activeAt = m.now
		m.pauseTarget(b)
	}
}

func compareBreakers(t reporter, r *replica, m *model) {
	t.Helper()
	for _, q := range m.allQueues() {
		same(t, "open breakers of "+q.Name, r.machine.View().OpenBreakers(q.Name, "", 100), q.openBreakers())
	}
	for id, live := range m.live {
		_, got := r.machine.View().BreakerOn(id)
		want := waiting(live.State) && m.queueOf(live).openBreaker(m.breakerTarget(live)) != nil
		same(t, fmt.Sprint("a breaker on task ", id), got, want)
	}
}

func (r random) setBreaker() task.Command {
	return &task.SetQueue{
		Queue:    some(r, "queue", queueNames...),
		Fields:   task.FieldBreaker,
		Settings: task.QueueSettings{Breaker: some(r, "breaker", task.BreakerKind, task.BreakerKey, task.BreakerOff)},
	}
}

// serviceOptions occasionally gives a task a GiveUpAfter period and a cost.
func (r random) serviceOptions(n *task.NewTask) {
	if r.m.level >= servicesLevel {
		n.GiveUpAfter = rarely(r, 3, "give up", func() task.Duration { return r.duration("give up after") })
		n.Cost = some(r, "cost", uint32(0), 0, 1, 3, 20)
	}
}

// endAll returns the same outcome for every running task.
func (m *model) endAll(kind task.OutcomeKind) task.Command {
	c := &task.Finish{}
	for _, t := range m.liveWhere(func(t *modelTask) bool { return t.State == task.Running }) {
		c.Outcomes = append(c.Outcomes, task.Outcome{ID: t.ID, Token: t.Token, Kind: kind, Data: []byte("503")})
	}
	return c
}

// TestBreakersMatchModel opens a breaker, and then mixes an outage with the other features that
// decide which task is leased. In the end tasks succeed again, which must close every breaker.
func TestBreakersMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		settings := r.setScheduling().(*task.SetQueue).Settings
		settings.Breaker = some(r, "breaker", task.BreakerKind, task.BreakerKey)
		queues := []task.QueueWeight{{Queue: "q", Weight: 1}}
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: task.SupportedLevel},
			&task.OpenSession{Worker: "w1", Queues: queues},
			&task.OpenSession{Worker: "w2", Queues: queues, Kinds: []string{"a"}},
			setAll(settings),
			&task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: "q", Kind: "a", FairKey: "t1"}}, 5)},
			&task.Lease{Session: 1, Max: 5})
		fail := func() task.Command { return g.model.endAll(task.OutcomeFail) }
		g.apply(t, 1, fail())

		draws := []func() task.Command{
			r.tick, r.control, r.holdingSnooze, r.setLimits, r.setBreaker, r.enqueue, r.move, r.reschedule, r.retry, r.purge,
		}
		saving := g.replicas[1]
		for range r.number("rounds", 4, 8) {
			g.apply(t, 1, r.contend(), &task.Lease{Session: some(r, "worker", uint64(1), 2), Max: 5})
			g.clock += some(r, "run time", second, 0, 3*second, 100*second, hour)
			g.apply(t, 1, some(r, "outcomes", fail, fail, r.finish)(), some(r, "command", draws...)())
			same(t, "saving", some(r, "then", saving.checkpoint, saving.restart)(), nil)
			compareBreakers(t, saving, g.model)
		}
		g.check(t)
		g.endOutage(t)
	})
}

// endOutage removes the limits of queue q, and checks that one round of probes closes its breakers.
func (g *group) endOutage(t *rapid.T) {
	q := g.model.queue("q")
	g.apply(t, 1, &task.Tick{})
	for _, target := range slices.SortedFunc(maps.Keys(q.holds), func(a, b task.HoldTarget) int {
		return cmp.Or(cmp.Compare(a.Scope, b.Scope), cmp.Compare(a.Name, b.Name))
	}) {
		g.apply(t, 1, &task.LiftHold{Queue: "q", Target: target})
	}
	for _, key := range slices.Sorted(maps.Keys(q.limits)) {
		g.apply(t, 1, &task.SetKeyLimits{Queue: "q", Keys: []task.KeyChange{{Key: key, SetMaxRunning: true, SetRate: true}}})
	}
	g.apply(t, 1, setAll(task.QueueSettings{Breaker: q.Settings.Breaker}))

	for _, b := range q.openBreakers() {
		g.clock = max(g.clock, b.NextProbe)
		g.apply(t, 1, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: b.Target.Name, FairKey: b.Target.Name}}})
	}
	g.apply(t, 1, &task.Lease{Session: 1, Max: 100})
	g.apply(t, 1, g.model.endAll(task.OutcomeComplete))
	same(t, "open breakers after the outage", len(g.replicas[1].machine.View().OpenBreakers("q", "", 100)), 0)
}
