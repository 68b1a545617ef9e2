package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func newSteppingWithRules(t *testing.T) *stepping {
	s := newStepping(t)
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelStepRules})
	return s
}

func TestMailboxAndIterationLimits(t *testing.T) {
	t.Parallel()
	s := newSteppingWithRules(t)
	l := s.begin(task.NewTask{})
	send := func(n int) task.Code {
		return s.do(&task.Signal{ID: l.ID, Name: "m", MessageID: fmt.Sprint(n)})[0].Items[0].Code
	}
	for n := range task.MaxMessages {
		same(t, "send", send(n), task.OK)
	}
	same(t, "one more", send(task.MaxMessages), task.MailboxFull)
	same(t, "the oldest ID", send(0), task.Existing)
	for n := range task.MaxIterations + 1 {
		w := task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntrySignal, Name: "r", Mailbox: "m"}
		received := s.do(&task.WriteJournal{Writes: []task.JournalWrite{w}})[0].Written[0]
		w = task.JournalWrite{ID: l.ID, Token: l.Token, Forget: []uint32{received.Number}, ForgetPrefix: fmt.Sprint(n, "/")}
		same(t, "iteration", s.do(&task.WriteJournal{Writes: []task.JournalWrite{w}})[0].Notes[0].Iteration, uint32(n+1))
	}
	same(t, "after receiving", send(task.MaxMessages), task.OK)
	same(t, "a forgotten entry's ID", send(1), task.Existing)
	same(t, "an ID beyond the limit", send(0), task.OK)
	s.finish(l, task.OutcomeRelease, "")
	iterations := s.next().Journal.Iterations
	same(t, "iterations", len(iterations), task.MaxIterations)
	same(t, "least recently used", iterations[0], task.Iteration{Prefix: "1/", Number: 2})
}

func TestForgettingKeepsAMessageUntilItIsReceived(t *testing.T) {
	t.Parallel()
	s := newSteppingWithRules(t)
	l := s.begin(task.NewTask{})
	before := s.write(l, stepWrite("before", ""))
	s.do(&task.Signal{ID: l.ID, Name: "m", MessageID: "1", Payload: []byte("hello")})
	after := s.write(l, stepWrite("after", ""))
	message := before.Number + 1
	same(t, "the number after the message", after.Number, message+1)

	s.write(l, task.JournalWrite{Forget: []uint32{before.Number, message, after.Number}})
	received := s.write(l, task.JournalWrite{Kind: task.EntrySignal, Name: "r", Mailbox: "m"})
	same(t, "state", received.State, task.EntryDone)
	same(t, "payload", string(received.Value), "hello")
}

// TestFailuresOfLevel5KeepTheirResult checks that an upgrade neither reopens a handled failure nor confirms an unhandled one.
func TestFailuresOfLevel5KeepTheirResult(t *testing.T) {
	t.Parallel()
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	for _, name := range []string{"handled", "unhandled"} {
		s.write(l, waitWrite(name, second))
		s.suspend(l, false)
		s.pass(2 * second)
		l = s.next()
	}
	s.finish(l, task.OutcomeFailPermanent, "no")
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelStepRules})
	s.apply(&task.Retry{IDs: []task.ID{l.ID}})
	s.journal(l.ID, "handled timed_out")
}

func TestRepairStopsATaskThatWouldRepeatAStep(t *testing.T) {
	t.Parallel()
	for _, outcome := range []task.OutcomeKind{task.OutcomeSuspend, task.OutcomeRelease, task.OutcomeFailPermanent} {
		s := newSteppingWithRules(t)
		l := s.begin(task.NewTask{})
		lost := s.write(l, stepWrite("pay", string(make([]byte, 1000))))
		s.write(l, waitWrite("shipped", hour))
		s.finish(l, outcome, "")
		disk := s.replicas[0].disk
		delete(disk.records[task.KindJournalValue], string(lost.ValueKey(l.ID)))
		repairer := task.NewRepairer(task.SupportedLevel)
		if _, err := disk.loadWith(repairer); err != nil {
			t.Fatal(err)
		}
		_, cp := repairer.Repaired()
		same(t, "commit", disk.commit(cp), nil)
		same(t, "restart", s.replicas[0].restart(), nil)
		s.checkInvariants()
		s.is(l.ID, "dead_letter failed")
		v, _ := s.view().Task(l.ID)
		same(t, "error", v.Errors[len(v.Errors)-1].Message,
			`a repair of the state file removed journal entry "pay", whose value was lost: a retry repeats it`)
	}
}

// TestTickTakesTheKeyOfASuspendedHolder checks that a tick treats a suspended holder of a debounced key as an enqueue does.
func TestTickTakesTheKeyOfASuspendedHolder(t *testing.T) {
	t.Parallel()
	s := newSteppingWithRules(t)
	debounced := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueDebounce}
	s.put(task.SchedulePolicy{Overlap: task.OverlapTerminate}, debounced)
	s.fire()
	earlier, holder := s.next(), s.begin(debounced)
	s.write(holder, waitWrite("s", 0))
	s.suspend(holder, false)
	same(t, "tick", s.fire().Code, task.OK)
	s.is(earlier.ID, "cancelled superseded")
	s.is(holder.ID, "blocked waiting_for_signal")
}

func TestLoopThatRepeatsItselfUsesUpItsAttempts(t *testing.T) {
	t.Parallel()
	for _, revision := range []uint64{0, 1} {
		s := newSteppingWithRules(t)
		l := s.begin(task.NewTask{MaxAttempts: 3})
		cursor := task.JournalWrite{Kind: task.EntryCheckpoint, Name: "n", Value: []byte("same"), Revision: revision}
		s.write(l, cursor)
		for attempt := 1; attempt <= 3; attempt++ {
			if attempt > 1 {
				s.pass(3600 * second)
				l = s.next()
			}
			cursor.Forget = []uint32{s.write(l, stepWrite("turn/pay", "")).Number}
			s.try(l, cursor)
			s.finish(l, task.OutcomeFail, "no")
		}
		s.is(l.ID, "dead_letter attempts_exhausted")
	}
}
