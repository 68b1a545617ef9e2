package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// The tasks of newOrder. Each has a queue of its own.
const (
	stepCharge task.ID = iota + 1
	stepShip
	stepRefund  // needs the charge, and the failure of the shipment
	stepReceipt // needs the refund
	stepAlert   // needs only the failure of the shipment
)

func newOrder(t *testing.T, level uint32) *stepping {
	const cancel = task.ParentFailureCancel
	s := newStepping(t)
	s.apply(&task.RaiseFeatureLevel{Level: level})
	s.apply(setAll(task.QueueSettings{}))
	s.apply(&task.SetQueue{Queue: "refund-reports"})
	s.apply(&task.EnqueueGraph{Tasks: []task.NewTask{
		{Queue: "charge"},
		{Queue: "ship", Edges: []task.Edge{{Member: 1}}, OnFailure: task.FailureHandler{Kind: "report", Queue: "ship-reports"}},
		{
			Queue: "refund", Edges: []task.Edge{{Member: 1}, {Member: 2, When: task.OnFailure}}, OnParentFailure: cancel,
			OnFailure: task.FailureHandler{Kind: "report", Queue: "refund-reports"},
		},
		{Queue: "receipt", Edges: []task.Edge{{Member: 3}}, OnParentFailure: cancel},
		{Queue: "alert", Edges: []task.Edge{{Member: 2, When: task.OnFailure}}},
	}})
	return s
}

// endStep runs the task of a queue, and restarts the machine before its children are notified.
func (s *stepping) endStep(queue string, kind task.OutcomeKind) {
	s.runNext(queue, kind)
	s.reload()
	s.pass(0)
}

func (s *stepping) retryGuarded(ids ...task.ID) task.Code {
	return s.apply(&task.Retry{IDs: ids, KeepDependencies: true}).Items[0].Code
}

func (s *stepping) expectWorkflow(want task.State) {
	s.t.Helper()
	w, _ := s.view().Workflow(1)
	same(s.t, "state of the workflow", w.State, want)
}

func TestRetriedWorkflowRefundsItsCharge(t *testing.T) {
	s := newOrder(t, retriedStepsLevel)
	s.endStep("charge", task.OutcomeFailPermanent)
	s.is(stepRefund, "dead_letter dependency_failed")
	same(t, "failure tasks of the refund", s.queue("refund-reports").Enqueued, 0)
	same(t, "failure tasks of the shipment", s.queue("ship-reports").Enqueued, 1)

	s.retryGuarded(stepCharge, stepShip, stepRefund, stepReceipt)
	s.endStep("charge", task.OutcomeComplete)
	s.endStep("ship", task.OutcomeFailPermanent)
	s.endStep("refund", task.OutcomeComplete)
	s.is(stepReceipt, "pending ")
}

func TestOrderThatShipsAfterARetryCompletes(t *testing.T) {
	for name, retried := range map[string][]task.ID{
		"all steps":          {stepCharge, stepShip, stepRefund, stepReceipt},
		"without the refund": {stepCharge, stepShip},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOrder(t, retriedStepsLevel)
			s.endStep("charge", task.OutcomeFailPermanent)
			s.endStep("alert", task.OutcomeComplete)
			s.retryGuarded(retried...)
			s.endStep("charge", task.OutcomeComplete)
			s.endStep("ship", task.OutcomeComplete)
			same(t, "cancelled refunds", s.queue("refund").Cancelled, 1)
			s.expectWorkflow(task.Completed)
		})
	}
}

func TestStepIsCancelledWithItsParent(t *testing.T) {
	charge := []task.ID{stepCharge}
	for _, command := range []task.Command{&task.Cancel{IDs: charge}, &task.Delete{IDs: charge}} {
		for _, failsFirst := range []bool{false, true} {
			s := newOrder(t, retriedStepsLevel)
			if failsFirst {
				s.endStep("charge", task.OutcomeFailPermanent)
			}
			s.apply(command)
			s.pass(0)
			same(t, fmt.Sprintf("cancelled receipts after %T, %v", command, failsFirst), s.queue("receipt").Cancelled, 1)
			s.is(stepShip, "dead_letter dependency_failed")
		}
	}
}

func TestStepSurvivesAParentThatIsRetriedAtOnce(t *testing.T) {
	s := newOrder(t, retriedStepsLevel)
	s.runNext("charge", task.OutcomeFailPermanent)
	s.retryGuarded(stepCharge)
	s.pass(0)
	s.is(stepRefund, "dead_letter dependency_failed")
}

func TestDeadParentStillCancelsOtherTasks(t *testing.T) {
	s := newOrder(t, retriedStepsLevel)
	s.add(task.NewTask{Queue: "outside", DependsOn: []task.ID{stepCharge}, OnParentFailure: task.ParentFailureCancel})
	s.endStep("charge", task.OutcomeFailPermanent)
	same(t, "cancelled outside the workflow", s.queue("outside").Cancelled, 1)

	s = newOrder(t, retriedStepsLevel-1)
	s.endStep("charge", task.OutcomeFailPermanent)
	same(t, "cancelled below the level", s.queue("refund").Cancelled, 1)
}

func TestRefundedOrderIsNotShipped(t *testing.T) {
	for name, c := range map[string]struct {
		refund func(s *stepping)
		want   task.Code
	}{
		"pending":   {func(*stepping) {}, task.DependencyFailed},
		"completed": {func(s *stepping) { s.endStep("refund", task.OutcomeComplete) }, task.DependencyFailed},
		"failed":    {func(s *stepping) { s.endStep("refund", task.OutcomeFailPermanent) }, task.OK},
		"cancelled": {func(s *stepping) { s.apply(&task.Cancel{IDs: []task.ID{stepRefund}}) }, task.OK},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOrder(t, retriedStepsLevel)
			s.endStep("charge", task.OutcomeComplete)
			s.endStep("ship", task.OutcomeFailPermanent)
			s.endStep("alert", task.OutcomeComplete)
			c.refund(s)
			same(t, "guarded retry", s.retryGuarded(stepShip), c.want)
			s.apply(&task.Retry{IDs: []task.ID{stepShip}})
			s.is(stepShip, "pending ")
		})
	}
}

func TestWorkflowState(t *testing.T) {
	second := []task.ID{2}
	for name, c := range map[string]struct {
		fails bool
		then  task.Command
		want  task.State
	}{
		"a step is cancelled":        {false, &task.Cancel{IDs: second}, task.Cancelled},
		"a step is deleted":          {false, &task.Delete{IDs: second}, task.Cancelled},
		"a step fails":               {true, &task.Tick{}, task.DeadLetter},
		"a dead letter is cancelled": {true, &task.Cancel{IDs: second}, task.Cancelled},
		"a dead letter is deleted":   {true, &task.Delete{IDs: second}, task.Cancelled},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScheduling(t, task.QueueSettings{})
			s.apply(chain(2))
			s.endStep("q", task.OutcomeComplete)
			s.expectWorkflow(task.Running)
			if c.fails {
				s.endStep("q", task.OutcomeFailPermanent)
			}
			s.apply(c.then)
			s.expectWorkflow(c.want)
		})
	}
}
