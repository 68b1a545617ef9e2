package operations

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestStoppedOperationMessage checks that the message includes the canary's numbers.
func TestStoppedOperationMessage(t *testing.T) {
	op := &task.Operation{State: task.OperationStopped, CanaryTasks: 20, CanaryFailed: 3, OperationPlan: task.OperationPlan{CanaryFailures: 100}}
	const want = "3 of the first 20 tasks failed again, which is more than 10%; the remaining tasks were not retried"
	if got := operationMessage(op); got != want {
		t.Errorf("the operation says %q, want %q", got, want)
	}
}
