package task_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

// stepping drives tasks with journals. It restarts the machine from its disk after every command, and checks its invariants.
type stepping struct {
	*direct
	worker uint64
}

func newStepping(t *testing.T) *stepping {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelSteps})
	return &stepping{d, d.session("q")}
}

func (s *stepping) apply(c task.Command) task.Result {
	s.t.Helper()
	r := s.do(c)[0]
	s.checkInvariants()
	s.reload()
	return r
}

func (s *stepping) pass(d task.Duration) {
	s.t.Helper()
	s.clock += d
	s.settle()
	s.apply(&task.Tick{})
}

func (s *stepping) next() task.Leased {
	s.t.Helper()
	leased := s.apply(&task.Lease{Session: s.worker, Max: 1}).Leased
	same(s.t, "leased tasks", len(leased), 1)
	return leased[0]
}

func (s *stepping) begin(t task.NewTask) task.Leased {
	s.t.Helper()
	t.Queue = "q"
	s.add(t)
	return s.next()
}

func (s *stepping) try(l task.Leased, w task.JournalWrite) (task.JournalEntry, task.Code) {
	s.t.Helper()
	w.ID, w.Token = l.ID, l.Token
	r := s.apply(&task.WriteJournal{Writes: []task.JournalWrite{w}})
	return r.Written[0], r.Items[0].Code
}

func (s *stepping) write(l task.Leased, w task.JournalWrite) task.JournalEntry {
	s.t.Helper()
	e, code := s.try(l, w)
	same(s.t, "write "+w.Name, code, task.OK)
	return e
}

func (s *stepping) suspend(l task.Leased, first bool, entries ...uint32) {
	s.t.Helper()
	o := task.Outcome{ID: l.ID, Token: l.Token, Kind: task.OutcomeSuspend, Await: entries, First: first}
	same(s.t, "suspend", s.apply(&task.Finish{Outcomes: []task.Outcome{o}}).Items[0].Code, task.OK)
}

func (s *stepping) finish(l task.Leased, kind task.OutcomeKind, data string) {
	s.t.Helper()
	s.apply(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind, Data: []byte(data)}}})
}

func (s *stepping) signal(id task.ID, name, payload string) task.Code {
	s.t.Helper()
	return s.apply(&task.Signal{ID: id, Name: name, Payload: []byte(payload)}).Items[0].Code
}

func (s *stepping) is(id task.ID, want string) {
	s.t.Helper()
	v, _ := s.view().Task(id)
	same(s.t, fmt.Sprint("task ", id), fmt.Sprint(v.State, " ", v.Reason), want)
}

// journal checks the entries of a live task, each as "name state value".
func (s *stepping) journal(id task.ID, want ...string) {
	s.t.Helper()
	states := [...]string{"", "pending", "done", "failed", "timed_out", "cancelled"}
	var got []string
	for _, e := range s.replicas[0].journal(s.t, id) {
		got = append(got, string(bytes.TrimSpace(fmt.Appendf(nil, "%s %s %s", e.Name, states[e.State], e.Value))))
	}
	same(s.t, "journal", fmt.Sprintf("%q", got), fmt.Sprintf("%q", want))
}

// journal returns all entries of a live task with their values.
func (r *replica) journal(t *testing.T, id task.ID) []task.JournalEntry {
	t.Helper()
	page, _ := r.machine.View().Journal(id, 0, 1<<30)
	for i := range page.Entries {
		if e := &page.Entries[i]; e.OnDisk {
			if err := e.SetValue(r.disk.records[task.KindJournalValue][string(e.ValueKey(id))]); err != nil {
				t.Fatalf("value of entry %q of task %v: %v", e.Name, id, err)
			}
		}
	}
	return page.Entries
}

func stepWrite(name, value string) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntryStep, Name: name, Value: []byte(value)}
}

func sleepWrite(name string, d task.Duration) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntrySleep, Name: name, Duration: d}
}

func waitWrite(name string, timeout task.Duration) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntrySignal, Name: name, Duration: timeout}
}

func childWrite(name string) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntryChild, Name: name, Child: &task.NewTask{Queue: "q"}}
}

func TestStepsAreFoundByNameAndFenced(t *testing.T) {
	s := newStepping(t)
	old := s.begin(task.NewTask{})
	same(t, "journal of a plain task", old.Journal, (*task.JournalPage)(nil))
	s.write(old, stepWrite("a", "1"))
	s.write(old, stepWrite("b", "2"))
	s.apply(&task.Reset{IDs: []task.ID{old.ID}})
	l := s.next()
	same(t, "delivered entries", len(l.Journal.Entries), 2)
	_, code := s.try(old, stepWrite("c", "stale"))
	same(t, "write of the previous lease", code, task.StaleToken)

	s.write(l, stepWrite("new", "0")) // a deploy has added a step and reordered the others
	e, code := s.try(l, stepWrite("b", "again"))
	same(t, "recorded step", []any{code, string(e.Value)}, []any{task.Existing, "2"})
	s.journal(l.ID, "a done 1", "b done 2", "new done 0")
}

func TestCheckpointKeepsLoopsWithinTheLimit(t *testing.T) {
	s := newStepping(t)
	s.replicas[0].tighten()
	l := s.begin(task.NewTask{})
	for i := range uint64(20) {
		e := s.write(l, stepWrite(fmt.Sprint("page ", i), "rows"))
		s.write(l, task.JournalWrite{Kind: task.EntryCheckpoint, Name: "at", Value: fmt.Append(nil, i), Revision: i + 1, Forget: []uint32{e.Number}})
	}
	_, code := s.try(l, task.JournalWrite{Kind: task.EntryCheckpoint, Name: "at", Value: []byte("3"), Revision: 4})
	same(t, "delayed retry", code, task.Existing)
	s.journal(l.ID, "at done 19")

	_, code = s.try(l, task.JournalWrite{Kind: task.EntryCheckpoint, Name: "at", Value: make([]byte, 2001)})
	same(t, "too many bytes", code, task.JournalFull)
	s.journal(l.ID, "at done 19")
	for i := range 7 {
		s.write(l, stepWrite(fmt.Sprint(i), ""))
	}
	_, code = s.try(l, childWrite("one too many"))
	same(t, "too many entries", []any{code, s.view().LiveTasks()}, []any{task.JournalFull, 1})
}

// TestSaveNumberBelongsToTheStoredValue also restarts the replica after each write.
func TestSaveNumberBelongsToTheStoredValue(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	save := task.JournalWrite{Kind: task.EntryCheckpoint, Name: "status", Value: []byte("a"), Revision: 1, SaveNumber: 1}
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelStepRepairs - 1})
	_, code := s.try(l, save)
	same(t, "code below the level", code, task.Invalid)
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelStepRepairs})
	for _, c := range []struct{ revision, number, want uint64 }{{1, 300, 300}, {1, 2, 300}, {2, 1, 1}, {3, 0, 0}} {
		save.Revision, save.SaveNumber = c.revision, c.number
		s.try(l, save)
		same(t, fmt.Sprint("save number after ", c), s.replicas[0].journal(t, l.ID)[0].SaveNumber, c.want)
	}
}

// TestTypesBelongToTheStoredValue also restarts the replica after each write.
func TestTypesBelongToTheStoredValue(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	save := task.JournalWrite{Kind: task.EntryCheckpoint, Name: "total", Value: []byte("1abc"), TypesLen: 3}
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelValueTypes - 1})
	_, code := s.try(l, save)
	same(t, "code below the level", code, task.Invalid)

	s.apply(&task.RaiseFeatureLevel{Level: task.LevelValueTypes})
	for _, invalid := range []task.JournalWrite{
		{Kind: task.EntryStep, Name: "only types", Value: []byte("abc"), TypesLen: 3},
		{Kind: task.EntryStep, Name: "failed", Value: []byte("1abc"), TypesLen: 3, Failed: true},
		{Kind: task.EntrySleep, Name: "sleep", Value: []byte("1abc"), TypesLen: 3},
	} {
		_, code = s.try(l, invalid)
		same(t, "code of "+invalid.Name, code, task.Invalid)
	}
	for number, want := range []string{"abc", strings.Repeat("x", 400), "", "d"} {
		save.Value = []byte("1" + want)
		save.TypesLen = uint32(len(want))
		save.SaveNumber = uint64(number)
		s.try(l, save)
		stored := s.replicas[0].journal(t, l.ID)[0]
		value, types := stored.SplitValue()
		same(t, "value", string(value), "1")
		same(t, "types", string(types), want)
		same(t, "save number", stored.SaveNumber, save.SaveNumber)
	}
}

func TestSignals(t *testing.T) {
	s := newStepping(t)
	id := s.add(task.NewTask{Queue: "q", UniqueKey: "order"})
	same(t, "early", s.apply(&task.Signal{Queue: "q", UniqueKey: "order", Name: "early", Payload: []byte("yes")}).Items[0].ID, id)
	same(t, "duplicate", s.signal(id, "early", "no"), task.Existing)
	l := s.next()
	e, _ := s.try(l, waitWrite("early", hour))
	same(t, "early payload", string(e.Value), "yes")

	race := s.write(l, waitWrite("race", 0))
	s.signal(id, "race", "")
	s.suspend(l, false, race.Number)
	s.is(id, "pending ")

	l = s.next()
	s.suspend(l, false, s.write(l, waitWrite("late", hour)).Number)
	s.is(id, "blocked waiting_for_signal")
	s.signal(id, "other", "")
	s.is(id, "blocked waiting_for_signal")
	s.pass(hour)
	s.is(id, "pending ")
	same(t, "late", s.signal(id, "late", "yes"), task.SignalTooLate)
	s.journal(id, "early done yes", "race done", "late timed_out", "other done")
}

func TestFirstOfSeveral(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	yes, no, timer := s.write(l, waitWrite("yes", 0)), s.write(l, waitWrite("no", 0)), s.write(l, sleepWrite("remind", hour))
	s.suspend(l, true, yes.Number, no.Number, timer.Number)
	s.signal(l.ID, "no", "")
	l = s.next()
	s.write(l, task.JournalWrite{Kind: task.EntryStep, Name: "winner", Value: []byte("no"), Cancel: []uint32{yes.Number, timer.Number}})
	same(t, "losing signal", s.signal(l.ID, "yes", ""), task.SignalTooLate)
	s.journal(l.ID, "yes cancelled", "no done", "remind cancelled", "winner done no")
}

func TestSuspendedTaskHoldsNothing(t *testing.T) {
	s := newStepping(t)
	s.do(&task.SetQueue{Queue: "q", Fields: task.FieldMaxRunning, Settings: task.QueueSettings{MaxRunning: 1}})
	l := s.begin(task.NewTask{MaxAttempts: 1, Timeout: second, TTL: second, SingletonKey: "k"})
	s.suspend(l, false, s.write(l, sleepWrite("nap", hour)).Number)
	s.is(l.ID, "scheduled sleeping")
	same(t, "demand", s.view().Demand("q", nil, ""), task.Demand{})
	s.finish(s.begin(task.NewTask{SingletonKey: "k"}), task.OutcomeComplete, "")
	s.pass(hour - second)
	s.is(l.ID, "scheduled sleeping")
	s.pass(second)
	same(t, "attempt", s.next().Attempt, 1)
	s.pass(second)
	s.is(l.ID, "dead_letter attempts_exhausted") // the timeout applies to each lease
}

func TestSuspendedTaskKeepsOrderedAndUniqueKeys(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{SingletonKey: "k", Ordered: true, UniqueKey: "u", Payload: []byte("first")})
	s.suspend(l, false, s.write(l, waitWrite("go", 0)).Number)
	replace := &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", UniqueKey: "u", UniqueMode: task.UniqueReplace}}}
	same(t, "replace", s.apply(replace).Items[0].Code, task.UniqueTaken)
	later := s.add(task.NewTask{Queue: "q", SingletonKey: "k", Ordered: true, UniqueKey: "u", UniqueMode: task.UniqueDebounce})
	same(t, "leases while it waits", len(s.apply(&task.Lease{Session: s.worker, Max: 2}).Leased), 0)
	s.signal(l.ID, "go", "")
	l = s.next()
	v, _ := s.view().Task(l.ID)
	same(t, "payload after a debounce", v.PayloadLen, len("first"))
	s.finish(l, task.OutcomeComplete, "")
	same(t, "next of the key", s.next().ID, later)
}

func TestSuspendedTaskIsUnfinishedForOthers(t *testing.T) {
	s := newStepping(t)
	s.do(&task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "q"}, {Queue: "q", Edges: []task.Edge{{Member: 1, When: task.OnAny}}}}})
	l := s.next()
	s.suspend(l, false, s.write(l, waitWrite("go", 0)).Number)
	s.pass(hour)
	s.is(l.ID+1, "blocked ")
	s.apply(&task.CancelWorkflow{ID: l.ID})
	s.pass(second)
	same(t, "live tasks", s.view().LiveTasks(), 0)

	s.put(task.SchedulePolicy{Overlap: task.OverlapSkip}, task.NewTask{Queue: "q"})
	s.fire()
	l = s.next()
	s.suspend(l, false, s.write(l, waitWrite("go", 0)).Number)
	s.fire()
	same(t, "live tasks after an overlapping tick", s.view().LiveTasks(), 1)
}

func TestOperatorsAndSleepingTasks(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	s.suspend(l, false, s.write(l, sleepWrite("nap", hour)).Number)
	same(t, "retry", s.apply(&task.Retry{IDs: []task.ID{l.ID}}).Items[0].Code, task.TaskSuspended)
	same(t, "correct", s.apply(&task.Correct{ID: l.ID, Priority: 9, SetPayload: true, Payload: []byte("x"), Retry: true}).Items[0].Code, task.OK)
	s.apply(&task.Reschedule{ID: l.ID, Delay: 3 * hour, Priority: task.KeepPriority})
	s.pass(2 * hour)
	s.is(l.ID, "scheduled sleeping")
	s.apply(&task.Reschedule{ID: l.ID, Priority: task.KeepPriority})
	s.is(l.ID, "pending ")
	s.journal(l.ID, "nap done")
}

func TestChildren(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	a, b, c := s.write(l, childWrite("a")), s.write(l, childWrite("b")), s.write(l, childWrite("c"))
	again, code := s.try(l, childWrite("a"))
	same(t, "spawned again", []any{code, again.Child, s.view().LiveTasks()}, []any{task.Existing, a.Child, 4})
	s.finish(s.next(), task.OutcomeComplete, "while the parent runs")
	s.suspend(l, false, a.Number, b.Number, c.Number)
	s.is(l.ID, "blocked waiting_for_children")
	s.finish(s.next(), task.OutcomeFailPermanent, "no")
	s.is(l.ID, "blocked waiting_for_children")
	s.apply(&task.Delete{IDs: []task.ID{c.Child}})
	s.is(l.ID, "pending ")
	s.journal(l.ID, "a done while the parent runs", "b failed no", "c cancelled")
}

func TestCancellationReachesGrandchildren(t *testing.T) {
	s := newStepping(t)
	s.replicas[0].tighten()
	root := s.begin(task.NewTask{})
	s.write(root, childWrite("child"))
	s.suspend(root, false)
	child := s.next()
	for i := range 8 { // more children than a single Tick can cancel
		s.write(child, childWrite(fmt.Sprint(i)))
	}
	s.apply(&task.Cancel{IDs: []task.ID{root.ID}})
	s.do(&task.Tick{})
	s.is(child.ID, "cancelled parent_cancelled")
	s.reload()
	s.pass(0)
	same(t, "live tasks", s.view().LiveTasks(), 0)
}

func TestRetryReopensOnlyUnhandledFailures(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	for _, name := range []string{"compensated", "fatal"} {
		s.write(l, childWrite(name))
		s.write(l, waitWrite(name, second))
		s.suspend(l, false)
		s.pass(second)
		s.finish(s.next(), task.OutcomeFailPermanent, "no")
		l = s.next()
	}
	s.finish(l, task.OutcomeFailPermanent, "a child failed")
	s.apply(&task.Retry{IDs: []task.ID{l.ID}})
	s.journal(l.ID, "compensated failed no", "compensated timed_out", "fatal pending")
	same(t, "dead letters", s.queue("q").Live[task.DeadLetter], 1)
}

func TestChildRetriedBeforeItsDeadParent(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	child := s.write(l, childWrite("a")).Child
	s.suspend(l, false)
	s.pass(second)
	s.finish(s.next(), task.OutcomeFailPermanent, "no")
	s.finish(s.next(), task.OutcomeFailPermanent, "a child failed")
	s.apply(&task.Retry{IDs: []task.ID{child}})
	s.finish(s.next(), task.OutcomeComplete, "yes")
	s.journal(l.ID, "a done yes")
}

func TestRewind(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	s.write(l, stepWrite("a", "1"))
	s.write(l, stepWrite("b", string(make([]byte, 1000))))
	s.signal(l.ID, "approved", "yes")
	child := s.write(l, childWrite("c")).Child
	same(t, "running", s.apply(&task.Rewind{ID: l.ID, Name: "b"}).Items[0].Code, task.WrongState)
	s.suspend(l, false)
	same(t, "unknown", s.apply(&task.Rewind{ID: l.ID, Name: "x"}).Items[0].Code, task.NoSuchStep)
	s.apply(&task.Rewind{ID: l.ID, Name: "b"})
	s.pass(0)
	s.is(l.ID, "pending ")
	s.journal(l.ID, "a done 1", "approved done yes")
	same(t, "child", s.view().LiveState(child), task.None)
	same(t, "values on disk", len(s.replicas[0].disk.records[task.KindJournalValue]), 0)
}

func TestProgressForgivesWorkerDeaths(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{MaxWorkerDeaths: 2})
	for i := range 5 {
		s.write(l, task.JournalWrite{Kind: task.EntryCheckpoint, Name: "at", Value: fmt.Append(nil, min(i, 3))})
		s.finish(l, task.OutcomeCrash, "killed")
		if s.pass(second); i < 4 {
			l = s.next()
		}
	}
	s.is(l.ID, "dead_letter poison") // its last attempt saved the same value again
}

func TestRunningMemberAddsToClosedBatch(t *testing.T) {
	s := newStepping(t)
	batch := s.created(&task.CreateBatch{})
	member, outsider := s.begin(task.NewTask{Batch: batch}), s.begin(task.NewTask{})
	s.apply(&task.CloseBatch{ID: batch})
	for by, want := range map[task.LeaseRef]task.Code{
		{}: task.BatchClosed, {ID: outsider.ID, Token: outsider.Token}: task.BatchClosed, {ID: member.ID, Token: outsider.Token}: task.BatchClosed,
		{ID: member.ID, Token: member.Token}: task.OK,
	} {
		same(t, fmt.Sprint("added by ", by), s.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Batch: batch, AddedBy: by}}}).Items[0].Code, want)
	}
	spawn := task.JournalWrite{Kind: task.EntryChild, Name: "a", Child: &task.NewTask{Queue: "q", Batch: batch}}
	s.write(member, spawn)
	s.apply(&task.CancelBatch{ID: batch})
	spawn.Name = "b"
	_, code := s.try(member, spawn)
	same(t, "after the cancellation", code, task.BatchClosed)
}

func TestRestoreKeepsJournals(t *testing.T) {
	s := newStepping(t)
	waiting := s.begin(task.NewTask{})
	s.suspend(waiting, false, s.write(waiting, waitWrite("go", 0)).Number)
	running := s.begin(task.NewTask{})
	s.write(running, stepWrite("a", "1"))
	same(t, "restore", s.machine().PrepareRestore(task.Restoration{Now: s.clock, Timeline: 1}), nil)
	s.checkInvariants()
	s.reload()
	s.is(waiting.ID, "blocked waiting_for_signal")
	s.is(running.ID, "pending ")
	s.journal(running.ID, "a done 1")
}

func TestRepairRunsTheStepOfALostValueAgain(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	lost := s.write(l, stepWrite("lost", string(make([]byte, 1000))))
	s.write(l, stepWrite("kept", "1"))
	child := s.write(l, childWrite("child")).Child
	s.suspend(l, false)
	disk := s.replicas[0].disk
	delete(disk.records[task.KindJournalValue], string(task.JournalValueKey(l.ID, lost.Number)))
	if _, err := disk.load(); err == nil {
		t.Fatal("a state without the value was loaded")
	}
	delete(disk.tasks, child)
	repairer := task.NewRepairer(task.SupportedLevel)
	if _, err := disk.loadWith(repairer); err != nil {
		t.Fatal(err)
	}
	_, cp := repairer.Repaired()
	same(t, "commit", disk.commit(cp), nil)
	same(t, "restart", s.replicas[0].restart(), nil)
	s.checkInvariants()
	s.is(l.ID, "pending ")
	s.journal(l.ID, "kept done 1", "child failed the task is no longer live, and its outcome is unknown")
}

// fanOut spawns n children, suspends their parent and completes them.
func fanOut(d *direct, n int) task.ID {
	parent := d.add(task.NewTask{Queue: "q"})
	worker := d.session("q")
	l := d.do(&task.Lease{Session: worker, Max: 1})[0].Leased[0]
	spawn := &task.WriteJournal{}
	for i := range n {
		w := childWrite(fmt.Sprint("https://example.com/page/", i))
		w.ID, w.Token = l.ID, l.Token
		spawn.Writes = append(spawn.Writes, w)
	}
	d.do(spawn, &task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeSuspend}}})
	for d.state(parent) == task.Blocked {
		finish := &task.Finish{}
		for _, c := range d.do(&task.Lease{Session: worker, Max: 1000})[0].Leased {
			finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: c.ID, Token: c.Token, Data: fmt.Append(nil, c.ID)})
		}
		d.do(finish)
	}
	return parent
}

func TestTenThousandChildren(t *testing.T) {
	n := 10_000
	if !suite.Long() {
		n = 1500 // enough for a journal that stores no values inline
	}
	s := newStepping(t)
	parent := fanOut(s.direct, n)
	s.reload()
	s.checkInvariants()
	entries := s.replicas[0].journal(t, parent)
	same(t, "entries", len(entries), n)
	for _, e := range entries {
		same(t, "result", string(e.Value), e.Child.String())
	}
	first, _ := s.view().Journal(parent, 0, 1000)
	rest, _ := s.view().Journal(parent, first.Entries[len(first.Entries)-1].Number, 1<<30)
	same(t, "pages", []any{first.More, rest.More, len(first.Entries) + len(rest.Entries)}, []any{true, false, n})
}

func TestRaceIsDecidedByDeadlines(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	late, early := s.write(l, sleepWrite("late", 2*second)), s.write(l, sleepWrite("early", second))
	s.write(l, waitWrite("answer", hour))
	s.suspend(l, false, s.write(l, waitWrite("other", 0)).Number)
	s.pass(3 * second)
	s.signal(l.ID, "answer", "")
	e := s.replicas[0].journal(t, l.ID)
	same(t, "ends of the timers", []task.Time{e[0].FinishedAt, e[1].FinishedAt}, []task.Time{late.Deadline, early.Deadline})
	same(t, "the signal is later", e[2].FinishedAt > late.Deadline, true)
}

func TestLoopIterationRestartsTheAttempts(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{MaxAttempts: 2})
	iterate := func(cursor string, forget bool) {
		w := task.JournalWrite{Kind: task.EntryCheckpoint, Name: "at", Value: []byte(cursor)}
		if forget {
			w.Forget = []uint32{s.write(l, stepWrite("poll", "")).Number}
		}
		s.write(l, w)
		s.finish(l, task.OutcomeFail, "no response")
		s.pass(second)
	}
	for i := range 4 {
		iterate(fmt.Sprint(i), true)
		l = s.next()
		same(t, "attempt", l.Attempt, 2)
	}
	iterate("3", true)
	s.is(l.ID, "dead_letter attempts_exhausted")

	l = s.begin(task.NewTask{MaxAttempts: 2})
	iterate("0", false)
	l = s.next()
	iterate("1", false)
	s.is(l.ID, "dead_letter attempts_exhausted")
}

func TestRewindRestartsTheLosersOfRemovedRaces(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	for _, race := range []string{"1", "2"} {
		timer := s.write(l, sleepWrite("timer"+race, hour))
		s.signal(l.ID, "answer"+race, "")
		s.try(l, waitWrite("answer"+race, 0))
		s.write(l, task.JournalWrite{Kind: task.EntryStep, Name: "race" + race, Cancel: []uint32{timer.Number}})
	}
	s.finish(l, task.OutcomeFailPermanent, "no")
	s.apply(&task.Rewind{ID: l.ID, Name: "answer2"})
	s.journal(l.ID, "timer1 cancelled", "answer1 done", "race1 done")
}

func TestCopiedEntryHasTheIDOfANewChild(t *testing.T) {
	for state, want := range map[task.EntryState]string{
		task.EntryDone: "old done", task.EntryPending: "old failed the task is no longer live, and its outcome is unknown",
	} {
		s := newStepping(t)
		l := s.begin(task.NewTask{Steps: []task.JournalEntry{{Kind: task.EntryChild, State: state, Name: "old", Child: 2}}})
		same(t, "child", s.write(l, childWrite("new")).Child, task.ID(2))
		s.suspend(l, false)
		s.finish(s.next(), task.OutcomeComplete, "result")
		s.is(l.ID, "pending ")
		s.journal(l.ID, want, "new done result")
	}
}

func TestUnexpectedSignals(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	s.signal(l.ID, "consumed", "")
	s.suspend(l, false, s.write(l, sleepWrite("nap", second)).Number)
	s.pass(second)
	l = s.next()
	s.suspend(l, false, s.write(l, waitWrite("approval", 0)).Number, s.write(l, waitWrite("payment", 0)).Number)
	s.pass(second)
	s.signal(l.ID, "payment", "")
	s.signal(l.ID, "approve", "")
	same(t, "names", s.view().UnexpectedSignals(l.ID, 5), []string{"approve"})
}

func TestIterationResetsFailuresInTheSummaryIndex(t *testing.T) {
	s := newStepping(t)
	imported := task.ImportedTask{ID: 7, NewTask: task.NewTask{Queue: "q"}, State: task.Pending, Failures: 1} // without errors
	same(t, "import", s.apply(&task.ImportTasks{Next: 1, Tasks: []task.ImportedTask{imported}}).Items[0].Code, task.OK)
	l := s.next()
	s.write(l, task.JournalWrite{Kind: task.EntryCheckpoint, Name: "at", Value: []byte("1"), Forget: []uint32{1}})
}

// TestDormantTasksKeepNothingCached uses a budget that would keep everything, and no restarts, which would empty the cache.
func TestDormantTasksKeepNothingCached(t *testing.T) {
	large := string(make([]byte, 1000))
	for name, test := range map[string]struct {
		wait           task.JournalWrite
		signal, cached bool
	}{
		"long sleep":                   {wait: sleepWrite("w", day)},
		"signal":                       {wait: waitWrite("w", 0)},
		"short sleep":                  {wait: sleepWrite("w", second), cached: true},
		"changed since the checkpoint": {wait: sleepWrite("w", day), signal: true, cached: true},
	} {
		s := newStepping(t)
		id := s.add(task.NewTask{Queue: "q", Payload: []byte("payload")})
		token := s.do(&task.Lease{Session: s.worker, Max: 1})[0].Leased[0].Token
		writes := []task.JournalWrite{stepWrite("a", large), test.wait}
		for i := range writes {
			writes[i].ID, writes[i].Token = id, token
		}
		s.do(&task.WriteJournal{Writes: writes}, &task.Finish{Outcomes: []task.Outcome{{ID: id, Token: token, Kind: task.OutcomeSuspend}}})
		r := s.replicas[0]
		for begun := false; !begun || r.phase != idle; begun = true {
			if r.phase == written && test.signal {
				s.do(&task.Signal{ID: id, Name: "early", Payload: []byte(large)})
			}
			if err := r.checkpointStep(1<<20, 1<<30); err != nil {
				t.Fatal(err)
			}
		}
		v, _ := r.machine.View().Task(id)
		page, _ := r.machine.View().Journal(id, 0, 1<<30)
		same(t, name+": payload and value are cached", [2]bool{!v.PayloadOnDisk, !page.Entries[0].OnDisk}, [2]bool{test.cached, test.cached})
		r.journal(t, id)
		s.checkInvariants()
	}
}

func TestChildrenShareTheLimitOfTheirParentsKey(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{KeyMaxRunning: 1})
	parent := s.begin(task.NewTask{FairKey: "acme"})
	first := s.spawn(parent, "first", task.NewTask{})
	last := s.spawn(parent, "last", task.NewTask{})
	own := s.spawn(parent, "own", task.NewTask{FairKey: "other"})
	elsewhere := s.write(parent, task.JournalWrite{Kind: task.EntryChild, Name: "far", Child: &task.NewTask{Queue: "other"}}).Child
	same(t, "fair key in another queue", s.get(elsewhere).FairKey, "")
	same(t, "beside the parent", s.leasedIDs(), []task.ID{own})

	s.suspend(parent, false)
	same(t, "after its suspension", s.runNext("q", task.OutcomeComplete), first)
	same(t, "next", s.leasedIDs(), []task.ID{last})
}
