package task

import (
	"iter"
	"slices"
)

// A session is a worker's registration with the cluster: it says which tasks the worker runs, and
// holds the worker's leases (session.go). This file has the read API of sessions. Its first half
// copies sessions and their leases, and its second half finds out whether a session has work.
//
// Pending tasks are grouped in the ready tree (ready_tree.go). There, a stage has the tasks of a
// queue that ask the same of a worker, such as its labels. A class has the tasks of one stage with
// the same kind, priority and risk, which classifies a task by its worker deaths and lost leases.

// Serves reports whether the session serves a queue, by its name or by a pattern.
func (s *Session) Serves(queue string) bool {
	return slices.ContainsFunc(s.Queues, func(served QueueWeight) bool {
		return MatchQueue(served.Queue, queue)
	})
}

// Session returns an open worker session.
func (v View) Session(id uint64) (Session, bool) {
	session, ok := v.m.sessions.get(id)
	if !ok {
		return Session{}, false
	}
	return session.copy(), true
}

// Sessions returns copies of the open worker sessions by ID.
func (v View) Sessions() []Session {
	var sessions []Session
	for _, id := range v.m.sessions.ids() {
		session, _ := v.Session(id)
		sessions = append(sessions, session)
	}
	return sessions
}

// EachSession yields the open worker sessions in no particular order, without copying them. Each
// step overwrites the Session and its Queues. Kinds and Labels remain valid, because a session never
// changes them, and neither may the caller.
func (v View) EachSession() iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		var view Session
		for _, session := range v.m.sessions.all {
			if session == nil {
				continue
			}
			view = session.view(view.Queues[:0])
			if !yield(&view) {
				return
			}
		}
	}
}

// SessionDrains reports whether a session is draining.
func (v View) SessionDrains(id uint64) bool {
	session, ok := v.m.sessions.get(id)
	return ok && session.draining
}

// SessionLeases returns a session's leases, by ascending token.
func (v View) SessionLeases(id uint64) []LeaseRef {
	session, ok := v.m.sessions.get(id)
	if !ok {
		return nil
	}

	leases := make([]LeaseRef, 0, session.running)
	for slot := session.head; slot != 0; {
		rec := v.m.tasks.At(slot)
		leases = append(leases, LeaseRef{ID: rec.id, Token: v.m.tasks.extra(rec).token})
		slot = rec.next
	}
	return leases
}

// SessionHeld returns the number and digest of a session's leases.
func (v View) SessionHeld(id uint64) (n int, digest uint64, ok bool) {
	session, ok := v.m.sessions.get(id)
	if !ok {
		return 0, 0, false
	}
	return int(session.running), session.digest, true
}

// enoughPending is the count at which PendingFor stops examining the queues of a pattern.
const enoughPending = 1024

// PendingFor returns the number of pending tasks that are eligible for a session, or 0 for an
// unknown session. If the session serves a pattern, a result of enoughPending or more is a lower
// bound.
func (v View) PendingFor(session uint64) uint64 {
	s, ok := v.m.sessions.get(session)
	if !ok {
		return 0
	}
	return v.m.pendingFor(s, enoughPending)
}

// Suits reports whether a task that may start has a queue, kind and required labels that suit a
// session. If not, PendingFor is 0 for every session with the same queues, kinds, pool and labels.
// The result is true for an unknown session, which says nothing about others.
func (v View) Suits(session uint64) bool {
	worker, ok := v.m.sessions.get(session)
	if !ok {
		return true
	}

	suitsStage := func(stage *stage) bool { return v.hasReadyTaskFor(worker, stage) }
	return v.anyServedQueue(worker, func(queue *queue) bool {
		return queue.freeSlots() > 0 && slices.ContainsFunc(queue.stages, suitsStage)
	})
}

// hasReadyTaskFor reports whether a stage has a task that may start, and whose kind and required
// labels suit a session.
func (v View) hasReadyTaskFor(session *session, stage *stage) bool {
	if !session.satisfies(stage.require) {
		return false
	}
	for risk := range riskCount {
		if stage.nonEmpty[risk] != 0 && v.m.countReady(session, stage, risk) > 0 {
			return true
		}
	}
	return false
}

// anyServedQueue reports whether matches accepts one of the queues that a session serves. Of the
// queues of a pattern, it tries only those with pending tasks.
func (v View) anyServedQueue(session *session, matches func(*queue) bool) bool {
	found := false
	for i := 0; i < len(session.queues) && !found; i++ {
		v.m.eachPending(session, i, func(queue *queue) bool {
			found = found || matches(queue)
			return !found
		})
	}
	return found
}

// HasBacklog reports whether any pending task suits a session, including tasks that a limit or
// pause holds back.
func (v View) HasBacklog(session uint64) bool {
	worker, ok := v.m.sessions.get(session)
	if !ok {
		return false
	}

	suitsClass := func(number uint32) bool {
		class := v.m.tree.At(number)
		kind := *v.m.kinds.At(class.index) // a class has its kind in index, and its stage in key
		return worker.takes(kind) && v.m.mayTake(worker, v.m.stages.all[class.key])
	}
	return v.anyServedQueue(worker, func(queue *queue) bool {
		return slices.ContainsFunc(queue.classes, suitsClass)
	})
}

// maxUnblockedScan limits how many tasks HasUnblocked examines. Beyond it, the result is true until
// Ticks have reduced the backlog.
const maxUnblockedScan = 10_000

// HasUnblocked reports whether a task that suits the session is blocked on a parent that has
// already ended. The next Tick resolves that dependency, which may make the task pending.
func (v View) HasUnblocked(session uint64) bool {
	worker, ok := v.m.sessions.get(session)
	if !ok {
		return false
	}

	examined := 0
	for _, cascade := range v.m.cascades { // one for each ended parent with children to notify
		blocked := v.m.blockedOn[cascade.parent]
		if blocked == nil {
			continue
		}
		for _, child := range blocked.children {
			examined++
			if examined > maxUnblockedScan || v.isWaitingChildFor(worker, child, cascade.parent) {
				return true
			}
		}
	}
	return false
}

// isWaitingChildFor reports whether child still waits for parent, and has a queue and a kind that
// the session serves.
func (v View) isWaitingChildFor(session *session, child, parent ID) bool {
	slot := v.m.index.Get(child)
	if slot == 0 {
		return false
	}
	rec := v.m.tasks.At(slot)
	if !v.m.waitsFor(rec, parent) {
		return false
	}
	servesQueue := session.entry(v.m.queueOf(rec)) >= 0
	return servesQueue && session.takes(v.m.kindOf(rec))
}

// SessionAssigned reports whether id has already been assigned or skipped, so that no future
// session can have it.
func (v View) SessionAssigned(id uint64) bool { return id <= v.m.lastSession }

// KeptApart reports whether a session holds a task that the given pending task may not share a
// worker with.
func (v View) KeptApart(id ID, session uint64) bool {
	i := v.m.index.Get(id)
	s, ok := v.m.sessions.get(session)
	return i != 0 && ok && !v.m.admitted(s).has(v.m.tasks.riskOf(v.m.tasks.At(i)))
}

// Stopping returns a session's leases whose tasks have been asked to stop, by ascending token.
func (v View) Stopping(session uint64) []LeaseRef { return v.leasesWhere(session, v.m.isStopping) }

// Cancelling returns a session's leases whose graceful cancellations wait to be delivered.
func (v View) Cancelling(session uint64) []LeaseRef {
	return v.leasesWhere(session, func(rec *record) bool {
		return v.m.stepStateOf(rec).cancel.awaitsDelivery()
	})
}

// OverdueLeases returns a session's leases that have outlasted their timeouts, by ascending token.
func (v View) OverdueLeases(id uint64) []LeaseRef {
	if session, ok := v.m.sessions.get(id); !ok || session.overdue == 0 {
		return nil
	}
	return v.leasesWhere(id, v.m.tasks.isOverdue)
}

func (v View) leasesWhere(session uint64, selects func(*record) bool) []LeaseRef {
	var out []LeaseRef
	s, ok := v.m.sessions.get(session)
	if !ok {
		return nil
	}
	for i := s.head; i != 0; i = v.m.tasks.At(i).next {
		if r := v.m.tasks.At(i); selects(r) {
			out = append(out, LeaseRef{ID: r.id, Token: v.m.tasks.extra(r).token})
		}
	}
	return out
}

// IsStopping reports whether a task is running and has been asked to stop.
func (v View) IsStopping(id ID) bool {
	s := v.m.index.Get(id)
	return s != 0 && v.m.isStopping(v.m.tasks.At(s))
}

// LostSessions yields the lost sessions, latest first. The caller may use the iterator after it has
// released the machine's lock.
func (v View) LostSessions() iter.Seq[LostSession] {
	records := slices.Clone(v.m.lost.records)
	return func(yield func(LostSession) bool) {
		for _, record := range slices.Backward(records) {
			if !yield(record.decode()) {
				return
			}
		}
	}
}

// SessionFailedAt returns when a task or step of an open session last failed or timed out, or 0.
// Unlike SessionOutcomes, it includes the steps whose errors the handler has caught. It is not
// replicated either.
func (v View) SessionFailedAt(id uint64) Time {
	s, ok := v.m.sessions.get(id)
	if !ok {
		return 0
	}
	return s.failedAt
}

// SessionOutcomes returns the counts of an open session.
func (v View) SessionOutcomes(id uint64) SessionOutcomes {
	s, ok := v.m.sessions.get(id)
	if !ok {
		return SessionOutcomes{}
	}
	return s.outcomes
}

// ClosedSessions returns the most recently closed sessions that had failures. Like SessionOutcomes,
// they are not replicated.
func (v View) ClosedSessions() []ClosedSession { return slices.Clone(v.m.sessions.closed) }

// UnrecordedLeases returns a session's leases whose starts are not recorded, and whose tasks must
// be quarantined at their first worker death. If a new leader did not know that such a task had
// started, it would count no death, and the task would run again.
func (v View) UnrecordedLeases(sessionID uint64) (leases []LeaseRef) {
	session, ok := v.m.sessions.get(sessionID)
	if !ok || session.oneDeathLeases == 0 {
		return nil
	}

	for slot := session.head; slot != 0; slot = v.m.tasks.At(slot).next {
		rec := v.m.tasks.At(slot)
		token := v.m.tasks.extra(rec).token
		_, recorded := slices.BinarySearch(session.startedTokens, token)
		if !recorded && v.m.tasks.shape(rec).maxDeaths == 1 {
			leases = append(leases, LeaseRef{ID: rec.id, Token: token})
		}
	}
	return leases
}

// RecordedStarts returns the tokens that RecordStarts has recorded for a session. The caller must
// not modify them.
func (v View) RecordedStarts(sessionID uint64) []uint64 {
	if s, ok := v.m.sessions.get(sessionID); ok {
		return s.startedTokens
	}
	return nil
}
