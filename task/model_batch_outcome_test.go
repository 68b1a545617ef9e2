package task_test

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// isWhole reports whether nothing of a batch has been given up.
func (m *model) isWhole(b *modelBatch) bool {
	n := m.batchCounts(b)
	return !b.Cancelled && !b.Expired && n.Cancelled == 0 && n.Deleted == 0
}

// isHeldUp reports whether only dead letters keep an ended batch from enqueuing on_success.
func (m *model) isHeldUp(b *modelBatch) bool {
	waits := b.Callbacks[task.CallbackSuccess].State == task.CallbackWaiting
	return waits && b.EndedAt != 0 && m.batchCounts(b).DeadLetter > 0 && m.isWhole(b)
}

func (m *model) isKept(b *modelBatch) bool { return m.level >= task.LevelBatchOutcome && m.isHeldUp(b) }

// batchFailure returns why an ended, uncancelled batch has failed, or the zero value.
func (m *model) batchFailure(b *modelBatch) task.BatchFailure {
	failure := task.BatchFailure{Batch: b.ID, Schedule: b.Schedule, At: b.EndedAt}
	if m.isHeldUp(b) {
		for _, t := range b.members {
			if m.live[t.ID] == t && t.State == task.DeadLetter {
				failure.DeadLetters++
				failure.Task = min(cmp.Or(failure.Task, t.ID), t.ID)
			}
		}
		return failure
	}
	for kind, c := range b.Callbacks {
		failure.Callback = task.CallbackKind(kind)
		t := m.live[c.ID]
		switch {
		case c.State != task.CallbackDone:
		case c.Code != task.OK && c.Code != task.Existing:
			failure.At = max(failure.At, c.DoneAt)
			return failure
		case slices.Contains(b.awaited, t) && t.State == task.DeadLetter:
			failure.At = max(failure.At, t.FinishedAt)
			failure.Task = t.ID
			return failure
		}
	}
	n := m.batchCounts(b)
	waits := b.Callbacks[task.CallbackSuccess].State == task.CallbackWaiting
	if failure.Dropped = n.Cancelled + n.Deleted; m.level >= rerunLevel && waits && !b.Expired && failure.Dropped > 0 {
		failure.Callback = task.CallbackSuccess
		return failure
	}
	return task.BatchFailure{}
}

// batchView returns a batch with its derived fields, apart from ResultsDropped.
func (m *model) batchView(of *modelBatch) task.Batch {
	b := of.Batch
	b.Counts = m.batchCounts(of)
	b.ExpiresAt = m.expiry(of)
	success, death := &b.Callbacks[task.CallbackSuccess], &b.Callbacks[task.CallbackDeath]
	success.Never = success.State == task.CallbackWaiting && !m.isWhole(of)
	death.Never = death.State == task.CallbackWaiting && b.EndedAt != 0

	switch failure := m.batchFailure(of); {
	case b.EndedAt == 0:
	case b.Cancelled:
		b.Outcome = task.BatchCancelled
	case failure.Batch != 0:
		b.Outcome = task.BatchFailed
		b.Failure = failure
	case b.Expired || b.Counts.Completed < b.Counts.Total():
		b.Outcome = task.BatchIncomplete
	default:
		b.Outcome = task.BatchSucceeded
	}
	return b
}

// scheduleBehind returns the schedule that a task works for, or 0. t may be nil.
func (m *model) scheduleBehind(t *modelTask) task.ID {
	if t == nil || m.level < task.LevelBatchOutcome {
		return 0
	}
	if t.Schedule != "" {
		if s := m.schedule(t.Schedule); s != nil && !t.backfilled {
			return s.ID
		}
		return 0
	}
	if b := m.batches[cmp.Or(t.Batch, t.CallbackOf)]; b != nil && b.Schedule != 0 {
		return b.Schedule
	}
	if t.SpawnedBy >= t.ID {
		return 0
	}
	return m.scheduleBehind(m.live[t.SpawnedBy])
}

// giveUpRun records a failed run as cancelled.
func (m *model) giveUpRun(b *modelBatch) {
	for _, s := range m.schedules {
		for i, run := range s.runs {
			if s.ID == b.Schedule && run.ID == b.ID && run.State == task.DeadLetter {
				s.runs[i].State = task.Cancelled
			}
		}
	}
}

// countFormerHolder counts, once, a finished task that a key returns to a later attempt of the
// handler that may have enqueued it.
func (m *model) countFormerHolder(key modelKey, n task.NewTask, code task.Code) {
	h := m.keys[key]
	inRange := n.AddedBy.ID != 0 && n.AddedBy.ID < h.holder && h.holder < n.Batch
	if m.level < task.LevelBatchOutcome || code != task.Existing || !inRange || h.countedBy == n.Batch || m.owns(h.holder, key) {
		return
	}
	if m.level >= rerunLevel && h.creator != n.AddedBy.ID {
		return
	}
	h.countedBy = n.Batch
	m.keys[key] = h
	if m.live[h.holder] != nil {
		return
	}

	former := &modelTask{Task: task.Task{State: task.Completed}}
	if h.incomplete {
		former.State = task.Cancelled
	}
	b := m.batches[n.Batch]
	b.members = append(b.members, former)
	b.noted[former] = true // the batch does not hold its result
}

// TestFanOutModel concentrates random commands on handlers that fan out into batches, on their
// schedule, and on dead letters that outlast a batch's retention, while one replica restarts.
func TestFanOutModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		report := &task.NewTask{Queue: "q", MaxAttempts: 1}
		nightly := &task.TaskGroup{Kind: task.BatchGroup, Tasks: []task.NewTask{*report}}
		nightly.Callbacks[task.CallbackSuccess] = report
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: some(r, "level", task.SupportedLevel, task.LevelBatchOutcome, task.LevelBatchOutcome-1)},
			&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}},
			&task.PutSchedule{Name: "s", Spec: task.ScheduleSpec{Expression: "@every 60s"}, Group: nightly, Policy: task.SchedulePolicy{Overlap: task.OverlapAllow}},
			&task.TriggerSchedule{Name: "s"},
			&task.Lease{Session: 1, Max: 1})

		// The oldest running task is the handler, and outlives the others.
		running := func() []*modelTask {
			return g.model.liveWhere(func(t *modelTask) bool { return t.State == task.Running })
		}
		handler := func() (lease task.LeaseRef) {
			if all := running(); len(all) > 0 {
				t := all[some(r, "handler", 0, 0, len(all)-1)]
				lease = task.LeaseRef{ID: t.ID, Token: t.Token}
			}
			return lease
		}
		create := func() task.Command {
			c := &task.CreateBatch{Callbacks: nightly.Callbacks}
			if g.model.level >= task.LevelBatchOutcome {
				c.CreatedBy = handler().ID
			}
			return c
		}
		add := func() task.Command {
			n := task.NewTask{Queue: "q", Batch: r.batch(), AddedBy: handler(), UniqueMode: task.UniqueReturn, UniqueWindow: 30 * day}
			if n.UniqueKey = some(r, "key", "a", "b", ""); n.UniqueKey == "" {
				n = task.NewTask{Queue: "q", SpawnedBy: n.AddedBy.ID}
			}
			return &task.Enqueue{Tasks: []task.NewTask{n}}
		}
		end := func() task.Command {
			all := running()
			if len(all) == 0 {
				return &task.TriggerSchedule{Name: "s"}
			}
			last := all[len(all)-1]
			kind := some(r, "outcome", task.OutcomeComplete, task.OutcomeFailPermanent)
			return &task.Finish{Outcomes: []task.Outcome{{ID: last.ID, Token: last.Token, Kind: kind}}}
		}
		lease := func() task.Command { return &task.Lease{Session: 1, Max: 3} }
		raise := func() task.Command { return &task.RaiseFeatureLevel{Level: task.SupportedLevel} }
		draws := []func() task.Command{
			add, lease, end, create, add, r.closeOpen, end, r.tick, add, lease, r.retry, r.cancel, r.delete, r.cancelBatch, r.move, raise,
		}
		for range 60 {
			g.clock += some(r, "time passes", 0, second, 0, second, 0, second, 2*day)
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			if r.number("restart", 0, 4) == 4 {
				if err := cmp.Or(g.replicas[1].checkpoint(), g.replicas[1].restart()); err != nil {
					t.Fatal(err)
				}
			}
			g.check(t)
		}
	})
}
