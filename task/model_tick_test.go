package task_test

import (
	"fmt"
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
}

// request applies a command or replays its recorded response. A replayed Lease returns the tasks that are still leased under it.
func (m *model) request(c *task.Request) task.Result {
	if r := m.recorded(c); r != nil {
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
	r := &modelRequest{id: c.ID, owner: c.Owner, at: m.now, code: result.Code, items: result.Items}
	for _, l := range result.Leased {
		r.leases = append(r.leases, task.LeaseRef{ID: l.ID, Token: l.Token})
	}
	m.requests = append(m.requests, r)
	return result
}

func (m *model) answerAgain(r *modelRequest) task.Result {
	result := task.Result{Code: r.code, Items: r.items, Replayed: true}
	for _, l := range r.leases {
		if t, live := m.live[l.ID]; live && t.State == task.Running && t.Token == l.Token {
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
	m.ageBatches()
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
		if m.revoke(t, task.RevokedTimeout); m.cancelIfStopping(t) {
			return
		}
		m.fail(t, task.CauseTimeout, fmt.Sprintf("attempt timed out after %.3f s", float64(t.Timeout)/float64(second)), 0)
	case t.ExpiresAt != 0 && t.Token != 0 && m.level >= task.LevelCorrected: // it started before its TTL ended
		t.ExpiresAt = 0
	case t.ExpiresAt != 0 && t.ExpiresAt <= m.now: // even if its run time has also come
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
