package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

var reindex = keyed("reindex", task.UniqueDebounce)

// debouncedRun returns a machine with a running task, and the task that has taken its key.
func debouncedRun(t *testing.T, first task.NewTask) (d *direct, old, next task.ID) {
	d = newDirectAt(t, task.SupportedLevel)
	old = d.running(first)
	next = d.add(reindex)
	d.reload()
	d.checkInvariants()
	return d, old, next
}

func (d *direct) expectStates(what string, want map[task.ID]task.State) {
	d.t.Helper()
	d.settle()
	d.checkInvariants()
	for id, state := range want {
		same(d.t, what+": state of task "+id.String(), d.state(id), state)
	}
}

func TestDebouncedRunWaitsForItsPredecessor(t *testing.T) {
	d, old, next := debouncedRun(t, reindex)
	same(t, "a further request", d.offer(reindex), task.Item{ID: next, Code: task.Existing, State: task.Blocked})
	same(t, "predecessor", d.get(next).Predecessor, old)

	d.end(old, task.OutcomeRelease, 0)
	d.expectStates("after a release", map[task.ID]task.State{old: task.Pending, next: task.Blocked})
	same(t, "leases", len(d.leaseAll()), 1)

	d.end(old, task.OutcomeComplete, 0)
	d.settle()
	leased := d.leaseAll()
	same(t, "next lease and its parents", []any{leased[0].ID, len(leased[0].Parents)}, []any{next, 0})
}

func TestDebouncedRunAtLevel13(t *testing.T) {
	d := newDirectAt(t, 13)
	d.running(reindex)
	same(t, "state", d.offer(reindex).State, task.Pending)
}

func TestFailedPredecessorIsReplaced(t *testing.T) {
	limited := reindex
	limited.Timeout = second
	for name, fail := range map[string]func(*direct, task.ID){
		"failure": func(d *direct, id task.ID) { d.end(id, task.OutcomeFail, 0) },
		"timeout": func(d *direct, _ task.ID) { d.clock += 2 * second },
	} {
		d, old, next := debouncedRun(t, limited)
		fail(d, old)
		d.expectStates(name, map[task.ID]task.State{next: task.Pending})

		got, _, _ := d.replicas[0].task(task.Task{ID: old, QueueNumber: 1, HistorySequence: 1, State: task.Cancelled})
		same(t, name, []any{got.State, got.Reason, len(got.Errors)}, []any{task.Cancelled, task.ReasonReplaced, 1})
	}
}

func TestPermanentFailureOfAPredecessorIsADeadLetter(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		old := s.begin(reindex)
		next := s.add(reindex)
		s.finish(old, task.OutcomeFailPermanent, "bad document")
		want := map[bool]task.State{false: task.None, true: task.DeadLetter}[changed]
		s.expectStates("after the failure", map[task.ID]task.State{old.ID: want, next: task.Pending})
		if changed {
			s.finish(s.next(), task.OutcomeComplete, "")
			same(t, "its retry", s.retryGuarded(old.ID), task.KeyOutdated)
		}
	})
}

func TestFailingSeriesHasADeadLetter(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		edit := reindex
		edit.MaxAttempts = 3
		s.add(edit)
		var got []task.State
		for range 4 {
			l := s.next()
			s.add(edit)
			s.finish(l, task.OutcomeFail, "503")
			got = append(got, s.state(l.ID))
			s.settle()
			s.reload()
		}
		third := map[bool]task.State{false: task.None, true: task.DeadLetter}[changed]
		same(t, "live states", got, []task.State{task.None, task.None, third, task.None})
		same(t, "attempts of the last edit", s.next().AttemptsLeft, uint16(3))
	})
}

func TestWaitingPredecessor(t *testing.T) {
	suspend := func(w task.JournalWrite) func(*stepping, task.Leased) {
		return func(s *stepping, l task.Leased) { s.suspend(l, false, s.write(l, w).Number) }
	}
	for name, tt := range map[string]struct {
		wait func(*stepping, task.Leased)
		next task.State
	}{
		"snooze": {func(s *stepping, l task.Leased) { s.end(l.ID, task.OutcomeSnooze, hour) }, task.Pending},
		"signal": {suspend(waitWrite("approval", 0)), task.Pending},
		"sleep":  {suspend(sleepWrite("nap", hour)), task.Blocked},
	} {
		t.Run(name, func(t *testing.T) {
			bothLevels(t, func(_ *testing.T, s *stepping, changed bool) {
				old := s.begin(reindex)
				next := s.add(reindex)
				tt.wait(s, old)
				s.reload()
				s.expectStates("after the wait has begun", map[task.ID]task.State{next: map[bool]task.State{false: task.Blocked, true: tt.next}[changed]})
			})
		})
	}
}

func TestDebounceKeepsAnOpenWindow(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		welcome := keyed("welcome", task.UniqueReject)
		welcome.UniqueWindow = day
		s.finish(s.begin(welcome), task.OutcomeComplete, "")
		s.finish(s.begin(reindex), task.OutcomeComplete, "")
		s.reload()
		s.pass(day - second)
		same(t, "a second welcome", s.offer(welcome).Code, map[bool]task.Code{false: task.OK, true: task.UniqueTaken}[changed])
	})
}

func TestPredecessorThatOthersAwaitIsRetried(t *testing.T) {
	d, old, next := debouncedRun(t, reindex)
	child := d.add(task.NewTask{Queue: "q", DependsOn: []task.ID{old}})
	d.end(old, task.OutcomeFail, 0)
	d.expectStates("after a failure", map[task.ID]task.State{old: task.Scheduled, next: task.Blocked, child: task.Blocked})
}

func TestCancelledSuccessorReturnsTheKey(t *testing.T) {
	d, old, next := debouncedRun(t, reindex)
	d.do(&task.Cancel{IDs: []task.ID{next}})
	d.reload()
	same(t, "predecessor of the next request", d.get(d.add(reindex)).Predecessor, old)
}

func TestRetriedSuccessorWaitsAgain(t *testing.T) {
	d := newDirectAt(t, task.SupportedLevel)
	old := d.running(reindex)
	brief := reindex
	brief.TTL = second
	next := d.add(brief)
	d.clock += 2 * second
	d.expectStates("after its TTL", map[task.ID]task.State{next: task.DeadLetter})

	d.do(&task.Retry{IDs: []task.ID{next}})
	d.expectStates("after the retry", map[task.ID]task.State{next: task.Blocked})
	d.end(old, task.OutcomeComplete, 0)
	d.expectStates("after the predecessor", map[task.ID]task.State{next: task.Pending})
}

func TestImportedSuccessorWaits(t *testing.T) {
	old := task.ImportedTask{ID: 1, NewTask: reindex, State: task.Pending}
	next := task.ImportedTask{ID: 2, NewTask: reindex, State: task.Blocked, Predecessor: 1}
	both := &task.ImportTasks{Tasks: []task.ImportedTask{old, next}, Next: 1}

	d := newDirectAt(t, task.SupportedLevel)
	d.do(both)
	d.expectStates("with its predecessor", map[task.ID]task.State{1: task.Pending, 2: task.Blocked})

	d = newDirectAt(t, task.SupportedLevel)
	d.do(&task.ImportTasks{Tasks: []task.ImportedTask{next}, Next: 1})
	d.expectStates("alone", map[task.ID]task.State{2: task.Pending})
}
