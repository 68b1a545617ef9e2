package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

func failedWrite(name string, forget ...uint32) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntryStep, Name: name, Failed: true, Forget: forget}
}

func TestRewindFollowsTheHandlersOrder(t *testing.T) {
	for from, want := range map[string][]string{
		"cursor":   {"approval done", "unread done"},
		"charge":   {"approval done", "unread done"},
		"parallel": {"approval done", "charge done", "unread done"},
		"approval": {"parallel done", "charge done", "cursor done", "unread done"},
		"ship":     {"approval done", "parallel done", "charge done", "cursor done", "unread done"},
		"unread":   {"approval done", "parallel done", "charge done", "cursor done", "ship done"},
	} {
		for _, copied := range []bool{false, true} {
			s := newStepping(t)
			l := s.begin(task.NewTask{})
			save := task.JournalWrite{Kind: task.EntryCheckpoint, Name: "cursor"}
			s.write(l, save)
			backoff, attempt := s.write(l, sleepWrite("charge (retry)", second)), s.write(l, failedWrite("charge"))
			s.signal(l.ID, "approval", "")
			s.write(l, stepWrite("parallel", ""))
			s.write(l, task.JournalWrite{Kind: task.EntryStep, Name: "charge", Forget: []uint32{backoff.Number, attempt.Number}})
			s.write(l, save)
			s.try(l, waitWrite("approval", 0))
			s.signal(l.ID, "unread", "")
			s.write(l, stepWrite("ship", ""))
			s.finish(l, task.OutcomeFailPermanent, "no")
			id := l.ID
			if copied {
				id = s.add(task.NewTask{Queue: "q", Steps: s.replicas[0].journal(t, id)})
			}
			s.apply(&task.Rewind{ID: id, Name: from})
			s.journal(id, want...)
		}
	}
}

func TestRewindCancelsDeadDescendants(t *testing.T) {
	s := newStepping(t)
	root := s.begin(task.NewTask{})
	s.write(root, childWrite("parcel"))
	child := s.next()
	s.write(child, childWrite("label"))
	for _, l := range []task.Leased{s.next(), child, root} {
		s.finish(l, task.OutcomeFailPermanent, "no")
	}
	s.apply(&task.Rewind{ID: root.ID, Name: "parcel"})
	s.pass(0)
	same(t, "live tasks", s.view().LiveTasks(), 1)
}

func TestRetryReopensOnlyTheLastStepFailure(t *testing.T) {
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	s.write(l, failedWrite("ship"))
	s.write(l, failedWrite("refund"))
	s.signal(l.ID, "unread", "")
	// Removing the compensation does not make the first failure unhandled.
	for range 2 {
		s.finish(l, task.OutcomeFailPermanent, "no")
		standing, total := s.view().StandingFailures(l.ID, 5)
		same(t, "standing failures", total, 1)
		same(t, "standing failure", standing[0].Name, "ship")
		s.apply(&task.Retry{IDs: []task.ID{l.ID}})
		s.journal(l.ID, "ship failed", "unread done")
		l = s.next()
	}
}

// TestFailureThatIsReopenedAtOnceNeverStands covers a worker that dies before it can report that a step's value could not be stored.
func TestFailureThatIsReopenedAtOnceNeverStands(t *testing.T) {
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: 9})
	l, w := s.begin(task.NewTask{}), failedWrite("tool")
	w.Value, w.Run, w.ConfirmsFailures, w.Reopen = []byte("too large"), true, true, task.ReopenAlways
	_, code := s.try(l, w)
	same(t, "write at level 9", code, task.Invalid)
	s.do(&task.RaiseFeatureLevel{Level: 10})
	s.write(l, w)
	s.finish(l, task.OutcomeCrash, "")
	s.reload()
	e := s.replicas[0].journal(t, l.ID)[0]
	same(t, "reopened, and confirmed", []bool{e.Reopened, e.Confirmed}, []bool{true, false})
	same(t, "complete the step", s.apply(&task.CompleteStep{ID: l.ID, Name: "tool"}).Items[0].Code, task.OK)
	s.journal(l.ID, "tool done")
}
