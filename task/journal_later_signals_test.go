package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// approvedDraft returns a dead letter that received a signal before its draft, and one after it.
func approvedDraft(t *testing.T) (*stepping, task.ID) {
	s := newStepping(t)
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelLaterSignals})
	l := s.begin(task.NewTask{})
	s.signal(l.ID, "order", "")
	s.try(l, waitWrite("order", 0))
	s.write(l, stepWrite("draft", "10"))
	s.signal(l.ID, "approval", "")
	s.try(l, waitWrite("approval", 0))
	s.write(l, stepWrite("pay", ""))
	s.finish(l, task.OutcomeFailPermanent, "no")
	return s, l.ID
}

func TestRewindWithLaterSignals(t *testing.T) {
	const order, draft, approval, pay = "order done", "draft done 10", "approval done", "pay done"
	for name, c := range map[string]struct {
		rewind task.Rewind
		code   task.Code
		want   []string
	}{
		"refused":         {task.Rewind{Name: "draft", Signals: task.RefuseSignals}, task.SignalReceived, []string{order, draft, approval, pay}},
		"refused alone":   {task.Rewind{Name: "draft", Signals: task.RefuseSignals, Only: true}, task.SignalReceived, []string{order, draft, approval, pay}},
		"earlier signals": {task.Rewind{Name: "pay", Signals: task.RefuseSignals}, task.OK, []string{order, draft, approval}},
		"named signal":    {task.Rewind{Name: "approval", Signals: task.RefuseSignals}, task.OK, []string{order, draft}},
		"kept":            {task.Rewind{Name: "draft"}, task.OK, []string{order, approval}},
		"discarded":       {task.Rewind{Name: "draft", Signals: task.DiscardSignals}, task.OK, []string{order}},
		"discarded alone": {task.Rewind{Name: "draft", Signals: task.DiscardSignals, Only: true}, task.OK, []string{order, pay}},
	} {
		t.Run(name, func(t *testing.T) {
			s, id := approvedDraft(t)
			c.rewind.ID = id
			same(t, "code", s.apply(&c.rewind).Items[0].Code, c.code)
			s.journal(id, c.want...)
		})
	}
}

// The handler began to wait before its draft, and the approval won a race against a timeout.
func TestDiscardedSignalReopensItsRace(t *testing.T) {
	s := newStepping(t)
	s.apply(&task.RaiseFeatureLevel{Level: task.LevelLaterSignals})
	l := s.begin(task.NewTask{})
	approval := s.write(l, waitWrite("approval", 0))
	timeout := s.write(l, sleepWrite("timeout", hour))
	s.write(l, stepWrite("draft", "10"))
	s.write(l, task.JournalWrite{Kind: task.EntryRace, Name: "first", Candidates: []uint32{approval.Number, timeout.Number}})
	s.clock++
	s.signal(l.ID, "approval", "")
	s.finish(l, task.OutcomeFailPermanent, "no")

	rewind := &task.Rewind{ID: l.ID, Name: "draft", Only: true, Signals: task.RefuseSignals}
	same(t, "code", s.apply(rewind).Items[0].Code, task.SignalReceived)
	rewind.Signals = task.DiscardSignals
	s.apply(rewind)
	s.journal(l.ID)
}
