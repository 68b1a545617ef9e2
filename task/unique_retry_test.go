package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// kill enqueues a task, and makes it a dead letter.
func (s *stepping) kill(n task.NewTask) task.ID {
	s.t.Helper()
	l := s.begin(n)
	s.finish(l, task.OutcomeFailPermanent, "declined")
	return l.ID
}

func TestRetryWaitsForAHeldKey(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		invoice := keyed("invoice", task.UniqueReject)
		first, second := s.kill(invoice), s.kill(invoice)
		same(t, "the first retry", s.retryGuarded(first), task.OK)
		s.reload()
		if !changed {
			same(t, "the second retry", s.retryGuarded(second), task.OK)
			return
		}
		same(t, "the second retry", s.retryGuarded(second), task.UniqueTaken)
		same(t, "its explanation", s.view().KeyRefusal(second), task.KeyRefusal{Code: task.UniqueTaken, Holder: first})

		s.finish(s.next(), task.OutcomeComplete, "")
		same(t, "after the holder has ended", s.retryGuarded(second), task.OK)
	})
}

func TestRetryWaitsForAnOpenWindow(t *testing.T) {
	s := newRerunning(t)
	dead := s.kill(keyed("invoice", task.UniqueReject))
	daily := keyed("invoice", task.UniqueReject)
	daily.UniqueWindow = day
	holder := s.begin(daily)
	s.finish(holder, task.OutcomeComplete, "")
	same(t, "refusal", s.view().KeyRefusal(dead), task.KeyRefusal{Code: task.UniqueTaken, Holder: holder.ID, HolderEnded: true, Until: s.clock + day})

	s.pass(day)
	same(t, "after the window", s.retryGuarded(dead), task.OK)
}

// Dead prices of 100, 200 and 300 must end at 300.
func TestOnlyTheLatestPayloadIsRetried(t *testing.T) {
	for _, mode := range []task.UniqueMode{task.UniqueReplace, task.UniqueDebounce} {
		s := newRerunning(t)
		s.apply(&task.SetQueue{Queue: "dead"})
		s.apply(setAll(task.QueueSettings{DeadLetterQueue: "dead"}))
		other := s.kill(keyed("stock", mode))
		old := s.kill(keyed("price", mode))
		s.reload()
		latest := s.kill(keyed("price", mode))
		s.reload()

		same(t, "the old price", s.retryGuarded(old), task.KeyOutdated)
		same(t, "a correction", s.apply(&task.Correct{ID: old, Retry: true, KeepDependencies: true}).Items[0].Code, task.KeyOutdated)
		same(t, "the latest price", s.retryGuarded(latest), task.OK)
		s.finish(s.next(), task.OutcomeComplete, "")
		same(t, "the old price, after the latest has ended", s.retryGuarded(old), task.KeyOutdated)
		same(t, "another kind", s.retryGuarded(other), task.OK)
		same(t, "with the override", s.apply(&task.Retry{IDs: []task.ID{old}}).Items[0].Code, task.OK)
	}
}

func TestDeadLetterWithStepsIsNeverOutdated(t *testing.T) {
	s := newRerunning(t)
	l := s.begin(keyed("price", task.UniqueReplace))
	s.write(l, stepWrite("reserve", "done"))
	s.finish(l, task.OutcomeFailPermanent, "declined")
	s.finish(s.begin(keyed("price", task.UniqueReplace)), task.OutcomeComplete, "")
	same(t, "retry", s.retryGuarded(l.ID), task.OK)
}

func TestChildIsRetriedWithItsParentWhateverHoldsItsKey(t *testing.T) {
	s := newRerunning(t)
	invoice := keyed("invoice", task.UniqueReject)
	parent := s.begin(task.NewTask{})
	child := s.spawn(parent, "invoice", invoice)
	s.suspend(parent, false, 1)
	s.pass(second)
	s.finish(s.next(), task.OutcomeFailPermanent, "declined")
	s.finish(s.next(), task.OutcomeFailPermanent, "a child has failed")
	s.add(invoice)

	same(t, "the child alone", s.retryGuarded(child), task.UniqueTaken)
	same(t, "its parent", s.retryGuarded(parent.ID), task.OK)
	same(t, "state of the child", s.state(child), task.Pending)
}

func TestBulkRetryCountsItsRefusals(t *testing.T) {
	s := newRerunning(t)
	price, invoice := keyed("price", task.UniqueReplace), keyed("invoice", task.UniqueReject)
	invoice.UniqueKey = "invoice-7"
	var forecast task.RetryForecast
	var predicted task.GuardCounts
	step := &task.StepOperation{End: true}
	for _, n := range []task.NewTask{price, price, invoice, invoice, invoice} {
		step.Tasks = append(step.Tasks, task.OperationTask{ID: s.kill(n), State: task.DeadLetter})
	}
	for _, dead := range step.Tasks {
		predicted.Add(forecast.Next(s.view(), dead.ID))
	}

	start := retryDead()
	start.Plan.KeepDependencies = true
	step.ID = s.created(start)
	s.apply(step)
	s.reload()
	op, _ := s.view().Operation(step.ID)
	want := task.GuardCounts{KeyHeld: 2, KeyOutdated: 1}
	same(t, "counts", []any{op.Changed, op.Guarded, predicted}, []any{uint64(2), want, want})
}
