package task_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

func (m *model) setQueue(c *task.SetQueue) task.Result {
	if m.level < schedulingLevel && (c.Settings.Fairness != task.FairnessTurns || c.Settings.BegunFirst) {
		return task.Result{Code: task.Invalid}
	}
	if m.level < servicesLevel && c.Settings.Breaker != task.BreakerOff {
		return task.Result{Code: task.Invalid}
	}
	expires := c.Settings.DeadLetterRetention != 0
	if m.level < retentionLevel && (expires || c.Settings.KeepStepValues) {
		return task.Result{Code: task.Invalid}
	}
	if !m.knowsETags(c.If, c.Settings.Declared) {
		return task.Result{Code: task.Invalid}
	}
	if m.isOutdated(c) {
		return refusalOf(c.If)
	}
	q := m.ensureQueue(c.Queue)
	q.earlier = append(q.earlier, q.Settings)
	if expires && m.inQueue(q, task.DeadLetter, all) > 0 {
		m.planExpiry(m.now)
	}
	if c.Fields&task.FieldDeadLetterQueue != 0 && c.Settings.DeadLetterQueue != "" {
		m.ensureQueue(c.Settings.DeadLetterQueue)
	}
	s, n := &q.Settings, c.Settings
	old := *s
	for field, set := range map[task.SettingsField]func(){
		task.FieldMaxAttempts:     func() { s.MaxAttempts = n.MaxAttempts },
		task.FieldMaxWorkerDeaths: func() { s.MaxWorkerDeaths = n.MaxWorkerDeaths },
		task.FieldTimeout:         func() { s.Timeout = n.Timeout },
		task.FieldTTL:             func() { s.TTL = n.TTL },
		task.FieldBackoff:         func() { s.Backoff = n.Backoff },
		task.FieldRetentionAge:    func() { s.RetentionAge = n.RetentionAge },
		task.FieldRetentionBytes:  func() { s.RetentionBytes = n.RetentionBytes },
		task.FieldRetentionTasks:  func() { s.RetentionTasks = n.RetentionTasks },
		task.FieldMaxRunning:      func() { s.MaxRunning = n.MaxRunning },
		task.FieldRate:            func() { s.Rate = n.Rate },
		task.FieldKeyMaxRunning:   func() { s.KeyMaxRunning = n.KeyMaxRunning },
		task.FieldKeyRate:         func() { s.KeyRate = n.KeyRate },
		task.FieldFairWeights:     func() { s.FairWeights = n.FairWeights },
		task.FieldPriorityAging:   func() { s.PriorityAging = n.PriorityAging },
		task.FieldStickyWait:      func() { s.StickyWait = n.StickyWait },
		task.FieldFairness:        func() { s.Fairness = n.Fairness },
		task.FieldBegunFirst:      func() { s.BegunFirst = n.BegunFirst },
		task.FieldBreaker:         func() { m.setBreakerMode(q, n.Breaker) },
		task.FieldMaxTasks:        func() { s.MaxTasks = n.MaxTasks },
		task.FieldMaxBytes:        func() { s.MaxBytes = n.MaxBytes },
		task.FieldDeadLetterQueue: func() { s.DeadLetterQueue = n.DeadLetterQueue },

		task.FieldDeadLetterRetention: func() { s.DeadLetterRetention = n.DeadLetterRetention },
		task.FieldKeepStepValues:      func() { s.KeepStepValues = n.KeepStepValues },
		task.FieldDeclared:            func() { s.Declared = n.Declared },
	} {
		if c.Fields&field != 0 {
			set()
		}
	}
	if c.Fields&(task.FieldMaxTasks-task.FieldMaxRunning) != 0 || s.Fairness != old.Fairness { // these fields affect dispatch
		q.busy = owed(old.Rate, s.Rate, q.busy, m.now)
		for k, x := range m.fairKeys {
			if k.queue == q.Number {
				x.busy = owed(cmp.Or(q.limits[k.key].Rate, old.KeyRate), q.limitsOf(k.key).Rate, x.busy, m.now)
			}
		}
		if m.inQueue(q, task.Pending, all) > 0 {
			m.announce(c.Queue)
		}
	}
	return task.Result{}
}

func (m *model) setQueueMode(c *task.SetQueueMode) task.Result {
	q := m.ensureQueue(c.Queue)
	q.Mode = c.Mode
	pending := func(t *modelTask) bool { return t.State == task.Pending && t.Queue == c.Queue }
	if c.Mode != task.QueuePaused && len(m.liveWhere(pending)) > 0 {
		m.announce(c.Queue)
	}
	return task.Result{}
}

func waiting(s task.State) bool { return s == task.Scheduled || s == task.Blocked || s == task.Pending }

func (m *model) purgeQueue(c *task.PurgeQueue) task.Result {
	q := m.queue(c.Queue)
	if q == nil {
		return task.Result{Code: task.NoSuchQueue}
	}
	n := len(m.liveWhere(func(t *modelTask) bool { return t.Queue == c.Queue && waiting(t.State) }))
	if n > 0 {
		if q.purge == 0 {
			m.purges = append(m.purges, q)
		}
		q.purge = m.lastID + 1
	}
	return task.Result{Items: []task.Item{{Other: uint64(n)}}}
}

// used returns a queue's quota usage: its live tasks, excluding dead letters, and their payload bytes.
func (m *model) used(q *modelQueue) (tasks, bytes uint64) {
	for _, t := range m.live {
		if t.Queue == q.Name && t.State != task.DeadLetter {
			tasks, bytes = tasks+1, bytes+uint64(t.PayloadLen)
		}
	}
	return tasks, bytes
}

// fits reports whether a new task fits in the quota. If the last argument is not nil, that task is treated as removed.
func (m *model) fits(q *modelQueue, payload int, instead *modelTask) bool {
	tasks, bytes := m.used(q)
	tasks, bytes = tasks+1, bytes+uint64(payload)
	if instead != nil {
		tasks, bytes = tasks-1, bytes-uint64(instead.PayloadLen)
	}
	s := q.Settings
	return (s.MaxTasks == 0 || tasks <= s.MaxTasks) && (s.MaxBytes == 0 || bytes <= s.MaxBytes)
}

// merges reports whether a debounced task changes the holder of its key, instead of taking the key from it.
func (m *model) merges(holder *modelTask, n task.NewTask) bool {
	if n.Scoped && !slices.Contains([]string{"", n.Queue, n.OnFailure.Queue}, holder.OnFailure.Queue) {
		return false
	}
	return !holder.inProgress() && (holder.Kind == n.Kind || m.level < 6)
}

// debounce gives a waiting task a new payload and labels, and postpones it.
func (m *model) debounce(q *modelQueue, t *modelTask, n task.NewTask) task.Item {
	_, bytes := m.used(q)
	limit := q.Settings.MaxBytes
	if grows := len(n.Payload) > int(t.PayloadLen); grows && limit > 0 && bytes-uint64(t.PayloadLen)+uint64(len(n.Payload)) > limit {
		return task.Item{ID: t.ID, Code: task.QueueFull}
	}
	t.Payload, t.PayloadLen = n.Payload, uint32(len(n.Payload))
	m.outdate(n, t)
	isType := func(l task.Label) bool { return l.Key == "rowlock.types" }
	switch own := slices.DeleteFunc(slices.Clone(n.Labels), isType); {
	case m.level < 6:
	case m.level == 6 || len(own) > 0 || m.level < 14 && len(n.Labels) > 0:
		t.Labels = n.Labels
	default:
		t.Labels = slices.Concat(slices.DeleteFunc(slices.Clone(t.Labels), isType), n.Labels)
		slices.SortFunc(t.Labels, func(a, b task.Label) int { return cmp.Compare(a.Key, b.Key) })
	}
	runAt := n.RunAt
	if n.Delay > 0 {
		runAt = m.now + n.Delay
	}
	if n.MaxWait > 0 {
		runAt = min(runAt, t.EnqueuedAt+n.MaxWait)
	}
	t.Cost = n.Cost
	m.startPeriod(t, cmp.Or(n.GiveUpAfter, t.GiveUpAfter), runAt)
	switch {
	case t.State == task.Blocked:
		m.delay(t, runAt)
		t.RunAt = runAt
	case t.State == task.Pending && runAt <= m.now: // its wait is over, so it keeps its position
	case t.State == task.Scheduled && t.Failures > 0 && t.RunAt > runAt: // its backoff is longer
	default:
		m.delay(t, runAt)
		m.toWaiting(t, runAt)
	}
	return task.Item{ID: t.ID, Code: task.Existing, State: t.State}
}

func goDuration(d task.Duration) time.Duration { return time.Duration(d) * time.Microsecond }

// followRetention adopts the machine's history watermark, and checks that the retention allows it. Unexpired tasks may be dropped only if
// the history is too long, and a full block must be dropped when it expires.
func (m *model) followRetention(t reporter, q *modelQueue, first uint64) {
	t.Helper()
	if first < q.History.First {
		t.Fatalf("queue %s: the watermark went back from %d to %d", q.Name, q.History.First, first)
	}
	if m.suspended() && first != q.History.First {
		t.Fatalf("queue %s: history was dropped while the cluster is suspended", q.Name)
	}
	age := cmp.Or(q.Settings.RetentionAge, defaultRetentionAge)
	limited := false
	for _, s := range append(q.earlier, q.Settings) {
		age = min(age, cmp.Or(s.RetentionAge, defaultRetentionAge))
		limited = limited || s.RetentionBytes != 0 || s.RetentionTasks != 0 || m.reachesDefaultSize(s)
	}
	q.earlier = nil
	for id, f := range m.finished {
		if f.QueueNumber != q.Number || f.HistorySequence >= first {
			continue
		}
		if tooYoung := f.FinishedAt+age > m.now; tooYoung && !limited {
			t.Fatalf("queue %s: task %d of the history was dropped %v after its end, retention is %v",
				q.Name, id, goDuration(m.now-f.FinishedAt), goDuration(age))
		}
		delete(m.finished, id)
	}
	q.History.First = first
}

// queueCommand draws a command that adds or removes tasks, or creates or deletes a queue.
func (r random) queueCommand() task.Command {
	return []func() task.Command{
		r.enqueue, r.enqueue, r.enqueue, r.lease, r.finish, r.delete, r.delete, r.delete, r.deleteQueue, r.deleteQueue, r.setQueue, r.setMode, r.retry,
		r.move, r.purge, r.openSession, r.closeSession, r.importTasks, r.enqueueGraph, r.createBatch, r.closeBatch, r.cancel, r.tick,
		r.scheduleCommand, r.deleteFinished, r.unsetQueue, r.unsetQueue,
		r.setLimits, r.deadLetters, r.deadLetters, r.die, r.die, r.die,
	}[r.number("command", 0, 32)]()
}

// deadLetters draws a command that sets a dead letter queue.
func (r random) deadLetters() task.Command {
	return &task.SetQueue{
		Queue: some(r, "queue", queueNames...), Fields: task.FieldDeadLetterQueue,
		Settings: task.QueueSettings{DeadLetterQueue: some(r, "dead letter queue", queueNames...)},
	}
}

// die draws permanent failures for running tasks.
func (r random) die() task.Command {
	c := r.finish().(*task.Finish)
	for i := range c.Outcomes {
		c.Outcomes[i].Kind = task.OutcomeFailPermanent
	}
	return c
}

// unsetQueue draws a command that resets a queue's settings.
func (r random) unsetQueue() task.Command {
	return &task.SetQueue{Queue: some(r, "queue", queueNames...), Fields: 1<<16 - 1}
}

// TestQueueEvictionSurvivesRestarts saves and restarts replicas while queues are evicted, deleted and recreated. They must match a replica
// that never restarted, and only idle queues may be evicted.
func TestQueueEvictionSurvivesRestarts(t *testing.T) {
	unset := fmt.Sprint(task.QueueSettings{})
	checkOften(t, func(t *rapid.T) {
		g := tightGroup{newGroup(3)}
		most := rapid.IntRange(1, 3).Draw(t, "queues")
		for _, r := range g.replicas {
			r.queues = most
			r.tighten()
		}
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: task.SupportedLevel})
		// When each queue's history last grew. A Tick may drop a history that has expired, and then evict its queue.
		type growth struct {
			next uint64
			at   task.Time
		}
		grown := map[uint32]growth{}
		noteGrowth := func() {
			m := g.replicas[0].machine
			for _, q := range m.View().Queues("", 100) {
				if grown[q.Number].next != q.History.Next {
					grown[q.Number] = growth{q.History.Next, m.View().Now()}
				}
			}
		}
		entry := func(t *rapid.T) {
			r := random{t, g.model}
			g.clock += rapid.SampledFrom([]task.Duration{0, 0, second, 40 * second, day}).Draw(t, "clock goes on")
			c := r.queueCommand()
			before := g.replicas[0].machine.View().Queues("", 100)
			g.apply(t, terms[0], c)
			for _, q := range before {
				now, there := g.replicas[0].machine.View().Queue(q.Name)
				if there && now.Number == q.Number {
					continue
				}
				// The command itself may make the queue idle, and a waiting failure task may then take its place.
				if mode, ok := c.(*task.SetQueueMode); ok && mode.Queue == q.Name {
					q.Mode = mode.Mode
				}
				if set, ok := c.(*task.SetQueue); ok && set.Queue == q.Name {
					continue
				}
				_, asked := c.(*task.DeleteQueue)
				_, ticked := c.(*task.Tick)
				expired := ticked && grown[q.Number].at+defaultRetentionAge <= g.replicas[0].machine.View().Now()
				kept := q.History.Bytes > 0 && !expired
				if asked && q.Live != [8]uint64{} || !asked && (q.Mode != task.QueueOpen || kept || fmt.Sprint(q.Settings) != unset) {
					t.Fatalf("%s: %+v is gone", show([]task.Command{c}), q)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"":              func(t *rapid.T) { g.check(t); noteGrowth() },
			"entry":         entry,
			"another entry": entry,
			"tick":          g.tick,
			"save":          g.save,
			"restart":       g.restart,
		})
	})
}
