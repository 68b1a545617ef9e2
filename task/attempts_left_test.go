package task_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestAttemptsLeftPredictsTheDeadLetter runs a schedule's task through random histories. After each, exactly as many plain failures as the
// latest lease or write has announced must make it a dead letter.
func TestAttemptsLeftPredictsTheDeadLetter(t *testing.T) {
	raised := false
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		s, l := newFailing(t, task.SupportedLevel, task.OverlapSkip, task.NewTask{MaxAttempts: uint16(random.IntN(5)), MaxWorkerDeaths: 100})
		left, history := l.AttemptsLeft, ""
		next := func(kind task.OutcomeKind, resume func()) {
			s.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind}}})
			resume()
			l = s.do(&task.Lease{Session: s.worker, Max: 1})[0].Leased[0]
			left = l.AttemptsLeft
		}
		holdsTicks := true // until it is a dead letter
		retry := func() {
			holdsTicks = holdsTicks && s.get(l.ID).State != task.DeadLetter
			s.do(&task.Retry{IDs: []task.ID{l.ID}})
		}
		write := func(w task.JournalWrite) task.JournalEntry {
			w.ID, w.Token = l.ID, l.Token
			res := s.do(&task.WriteJournal{Writes: []task.JournalWrite{w}})[0]
			left = res.Notes[0].AttemptsLeft
			return res.Written[0]
		}
		if l.MaxAttempts == 25 { // a tick ends only a backoff that outlasts it
			s.failTimes(l.ID, 10)
			l.Token = s.get(l.ID).Token
			next(task.OutcomeRelease, retry)
		}
		for i := range random.IntN(12) {
			event := "ffttdlrpskk"[random.IntN(11)]
			switch history += string(event); event {
			case 'f':
				next(task.OutcomeFail, retry)
			case 't': // a tick ends the backoff, and adds an attempt
				next(task.OutcomeFail, func() {
					if holdsTicks && s.get(l.ID).State == task.Scheduled {
						s.fire()
					}
					retry()
				})
				raised = raised || s.get(l.ID).MaxAttempts > 25
			case 'd':
				next(task.OutcomeCrash, retry)
			case 'l':
				next(task.OutcomeLost, retry)
			case 'r':
				next(task.OutcomeRelease, retry)
			case 'p':
				next(task.OutcomeFailPermanent, retry)
			case 's':
				write(task.JournalWrite{Kind: task.EntryStep, Name: fmt.Sprint("s", i)})
			case 'k': // a checkpoint forgets a step, with or without a new value
				step := write(task.JournalWrite{Kind: task.EntryStep, Name: "x"})
				write(task.JournalWrite{Kind: task.EntryCheckpoint, Name: "c", Value: []byte{byte(random.IntN(2))}, Forget: []uint32{step.Number}})
			}
		}
		var failures uint16
		for ; s.get(l.ID).State == task.Running; failures++ {
			if s.end(l.ID, task.OutcomeFail, 0); s.get(l.ID).State != task.DeadLetter {
				s.do(&task.Retry{IDs: []task.ID{l.ID}}, &task.Lease{Session: s.worker, Max: 1})
			}
		}
		if failures != left {
			t.Fatalf("seed %d, history %q: %d attempts were left, but %d failed", seed, history, left, failures)
		}
	}
	if !raised {
		t.Error("no tick added an attempt")
	}
}

func TestAttemptsLeftNeedsLevel10(t *testing.T) {
	if _, l := newFailing(t, 9, task.OverlapSkip, task.NewTask{}); l.AttemptsLeft != 0 {
		t.Errorf("AttemptsLeft = %d, want 0", l.AttemptsLeft)
	}
}
