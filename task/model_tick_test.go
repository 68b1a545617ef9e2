package task_test

import (
	"maps"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// modelRequest is the recorded response to a request.
type modelRequest struct {
	id     string
	owner  string
	at     task.Time
	code   task.Code
	items  []task.Item
	leases []task.LeaseRef
	kinds  task.KindDigest
}

// request applies a command or replays its recorded response. A replayed Lease returns the tasks that are still leased under it.
func (m *model) request(c *task.Request) task.Result {
	if r := m.recorded(c); r != nil {
		if r.kinds != 0 && c.Kinds != 0 && r.kinds != c.Kinds {
			return task.Result{Code: task.RequestIDUsed}
		}
		return m.answerAgain(r)
	}
	result := m.execute(c.Command)
	if result.Code == task.ResolveAgain {
		return result // not recorded, because the proposer tries again
	}
	if done := func(i task.Item) bool { return i.Code.Err() == nil }; m.level >= task.LevelCorrected &&
		(result.Code.Err() != nil || len(result.Items) > 0 && !slices.ContainsFunc(result.Items, done)) {
		return result // not recorded, because a refused request may be retried
	}
	r := &modelRequest{id: c.ID, owner: c.Owner, at: m.now, code: result.Code, items: result.Items, kinds: c.Kinds}
	for _, l := range result.Leased {
		r.leases = append(r.leases, task.LeaseRef{ID: l.ID, Token: l.Token})
	}
	m.requests = append(m.requests, r)
	return result
}

func (m *model) answerAgain(r *modelRequest) task.Result {
	result := task.Result{Code: r.code, Items: r.items, Replayed: true}
	for _, l := range r.leases {
		if t, live := m.live[l.ID]; live && t.isHeldUnder(l.Token) {
			result.Leased = append(result.Leased, m.leased(t.Task, true))
		}
	}
	return result
}

// tick performs the due work: it notifies the children of ended tasks, fires the task timers by time and ID, runs the purges, and drops
// expired records.
func (m *model) tick() task.Result {
	if m.suspended() {
		return task.Result{}
	}
	m.notifyChildren()
	for {
		t := m.due()
		if t == nil {
			break
		}
		m.fire(t)
	}
	for _, q := range m.purges {
		m.purge(q)
	}
	m.purges = nil
	m.fireQueued()
	m.cancelWorkflows()
	m.forgetWorkflows()
	m.cancelMembers()
	m.enqueueCallbacks()
	m.admitFailureTasks()
	m.ageBatches()
	m.expireDeadLetters()
	for k, h := range m.keys {
		if _, taken := m.hold(k); !taken && h.until <= m.now {
			delete(m.keys, k)
		}
	}
	for id, p := range m.producers {
		if p.seen+producerIdle <= m.now {
			delete(m.producers, id)
		}
	}
	m.forgetOperations()
	m.requests = slices.DeleteFunc(m.requests, func(r *modelRequest) bool { return r.at+requestKept <= m.now })
	m.forgetAudits()
	return task.Result{}
}

// timer returns when a Tick must next handle the task, or 0.
func timer(t *modelTask) task.Time {
	at := timerOfState(t)
	if waiting(t.State) && t.GiveUpAt != 0 && (at == 0 || t.GiveUpAt < at) {
		return t.GiveUpAt
	}
	return at
}

func timerOfState(t *modelTask) task.Time {
	switch t.State {
	case task.Running:
		return t.Deadline
	case task.Blocked:
		return t.ExpiresAt
	case task.Pending:
		if t.ExpiresAt != 0 && t.reservedUntil != 0 {
			return min(t.ExpiresAt, t.reservedUntil)
		}
		return t.ExpiresAt + t.reservedUntil
	case task.Scheduled:
		if t.ExpiresAt != 0 {
			return min(t.RunAt, t.ExpiresAt)
		}
		return t.RunAt
	}
	return 0
}

// due returns the task with the earliest due timer.
func (m *model) due() *modelTask {
	var first *modelTask
	for _, id := range m.liveIDs() {
		t := m.live[id]
		if at := timer(t); at != 0 && at <= m.now && (first == nil || at < timer(first)) {
			first = t
		}
	}
	return first
}

func (m *model) fire(t *modelTask) {
	switch {
	case m.sweep(t):
	case t.State == task.Running:
		m.reachTimeout(t)
	case t.ExpiresAt != 0 && t.Token != 0 && m.level >= task.LevelCorrected: // it started before its TTL ended
		t.ExpiresAt = 0
	case t.ExpiresAt != 0 && t.ExpiresAt <= m.now || m.gaveUp(t): // even if its run time has also come
		m.toDeadLetter(t, task.ReasonExpired)
	case t.State == task.Pending: // its sticky reservation has expired
		m.unready(t)
		t.State = task.Pending
		m.queueUp(t, true)
		t.reserved, t.reservedUntil = 0, 0
	default:
		m.toPending(t, false)
	}
}

func (m *model) purge(q *modelQueue) {
	below := q.purge
	q.purge = 0
	for _, id := range m.liveIDs() {
		if t, live := m.live[id]; live && t.Queue == q.Name && waiting(t.State) && max(id, t.rank) < below {
			m.remove(t)
		}
	}
}

// sweep removes a task that an unfinished purge or cancellation covers, and reports whether it did.
func (m *model) sweep(t *modelTask) bool {
	switch {
	case m.level < task.LevelCorrected:
		return false
	case waiting(t.State) && max(t.ID, t.rank) < m.queueOf(t).purge:
		m.remove(t)
	case m.beingCancelled(t):
		m.cancelOne(t.ID)
	default:
		return false
	}
	return true
}

// beingCancelled reports whether an unfinished cancellation of a task's batch or workflow covers the task.
func (m *model) beingCancelled(t *modelTask) bool {
	dead := t.State == task.DeadLetter
	if m.level < task.LevelCorrected || (dead && m.level < retryGuardLevel) {
		return false
	}
	if b, ok := m.batches[t.Batch]; ok && !dead && b.cancelling && t.ID < b.below {
		return true
	}
	w := m.workflow(t.Workflow)
	return w != nil && w.cancelling
}

// sweepHolder sweeps the holder of a unique key, unless the new task waits for it.
func (m *model) sweepHolder(k modelKey, waits []task.ID) {
	if h := m.keys[k]; m.owns(h.holder, k) && !slices.Contains(waits, h.holder) {
		m.sweep(m.live[h.holder])
	}
}

// rerank gives a requeued or moved task a new rank, if a purge or cascade in progress would otherwise cover it.
func (m *model) rerank(t *modelTask, from task.State) {
	purged := t.ID < m.queueOf(t).purge
	if m.level >= task.LevelCorrected && waiting(t.State) && !waiting(from) && (purged || from == task.DeadLetter && t.State == task.Blocked) {
		m.lastID++
		if t.rank = m.lastID; from == task.DeadLetter && t.State == task.Blocked {
			t.again = t.rank
		}
	}
}

const (
	retryWindow   = 300 * second
	resultHoldAge = 14 * day
)

// evictFinished draws an EvictFinished that keeps either nothing or everything, because the model doesn't estimate memory.
func (r random) evictFinished() task.Command {
	return &task.EvictFinished{KeepBytes: some(r, "bytes to keep", uint64(0), 0, 1<<64-1)}
}

func (m *model) evictFinished(c *task.EvictFinished) task.Result {
	if m.level >= task.LevelEviction && c.KeepBytes == 0 {
		m.workflows = slices.DeleteFunc(m.workflows, func(w *modelWorkflow) bool { return w.endedAt != 0 })
		maps.DeleteFunc(m.batches, func(_ task.ID, b *modelBatch) bool { return m.batchFinished(b) })
		maps.DeleteFunc(m.producers, func(_ uint64, p *modelProducer) bool { return p.seen+retryWindow <= m.now })
		m.requests = slices.DeleteFunc(m.requests, func(r *modelRequest) bool { return r.at+retryWindow <= m.now })
	}
	return task.Result{}
}

func (m *model) batchFinished(b *modelBatch) bool {
	return b.removalTime() != 0 && m.batchCounts(b).DeadLetter == 0
}

// followResults records the members and callback tasks of a batch that have just finished.
func (m *model) followResults(b *modelBatch) {
	for _, t := range b.members {
		if t.State.Finished() && !b.noted[t] {
			if b.noted[t] = true; m.level >= 5 {
				b.held = append(b.held, m.finished[t.ID])
			}
		}
	}
	before := len(b.awaited)
	if b.awaited = slices.DeleteFunc(b.awaited, func(t *modelTask) bool { return m.live[t.ID] != t }); len(b.awaited) < before {
		b.callbackFinishedAt = m.now
	}
}

// resultsDropped reports whether a member has left the history, and fails the test if the batch should have kept it there.
func (m *model) resultsDropped(t reporter, b *modelBatch) (dropped bool) {
	t.Helper()
	for _, f := range b.held {
		q := m.queues[f.QueueNumber-1]
		if f.HistorySequence >= q.History.First {
			continue
		}
		if !q.gone && !m.batchFinished(b) && m.now < f.FinishedAt+resultHoldAge {
			t.Fatalf("task %d left the history before batch %d had finished", f.ID, b.ID)
		}
		dropped = true
	}
	return dropped
}
