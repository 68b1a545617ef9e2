package task_test

import (
	"cmp"
	"time"

	"github.com/rowlock/rowlock/task"
)

func (m *model) setQueue(c *task.SetQueue) task.Result {
	q := m.ensureQueue(c.Queue)
	if c.Fields&task.FieldDeadLetterQueue != 0 && c.Settings.DeadLetterQueue != "" {
		m.ensureQueue(c.Settings.DeadLetterQueue)
	}
	s, n := &q.Settings, c.Settings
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
		task.FieldMaxTasks:        func() { s.MaxTasks = n.MaxTasks },
		task.FieldMaxBytes:        func() { s.MaxBytes = n.MaxBytes },
		task.FieldDeadLetterQueue: func() { s.DeadLetterQueue = n.DeadLetterQueue },
	} {
		if c.Fields&field != 0 {
			set()
		}
	}
	if c.Fields&(task.FieldMaxTasks-task.FieldMaxRunning) != 0 { // these fields affect dispatch
		q.busy = owed(s.Rate, q.busy, m.now)
		for k, x := range m.fairKeys {
			if k.queue == q.Number {
				x.busy = owed(s.KeyRate, x.busy, m.now)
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

// fits reports whether a new task fits in the quota once instead, which may be nil, is removed.
func (m *model) fits(q *modelQueue, payload int, instead *modelTask) bool {
	tasks, bytes := m.used(q)
	tasks, bytes = tasks+1, bytes+uint64(payload)
	if instead != nil {
		tasks, bytes = tasks-1, bytes-uint64(instead.PayloadLen)
	}
	s := q.Settings
	return (s.MaxTasks == 0 || tasks <= s.MaxTasks) && (s.MaxBytes == 0 || bytes <= s.MaxBytes)
}

// debounce gives a waiting task a new payload and postpones it.
func (m *model) debounce(q *modelQueue, t *modelTask, n task.NewTask) task.Item {
	_, bytes := m.used(q)
	limit := q.Settings.MaxBytes
	if grows := len(n.Payload) > int(t.PayloadLen); grows && limit > 0 && bytes-uint64(t.PayloadLen)+uint64(len(n.Payload)) > limit {
		return task.Item{ID: t.ID, Code: task.QueueFull}
	}
	t.Payload, t.PayloadLen = n.Payload, uint32(len(n.Payload))
	runAt := n.RunAt
	if n.Delay > 0 {
		runAt = m.now + n.Delay
	}
	if n.MaxWait > 0 {
		runAt = min(runAt, t.EnqueuedAt+n.MaxWait)
	}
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
	if m.suspended() && first != q.History.First {
		t.Fatalf("queue %s: history was dropped while the cluster is suspended", q.Name)
	}
	age := cmp.Or(q.Settings.RetentionAge, defaultRetentionAge)
	limited := q.Settings.RetentionBytes != 0 || q.Settings.RetentionTasks != 0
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
