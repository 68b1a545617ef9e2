package query

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/task"
)

func TestPanicOfAParallelEvaluationReachesTheCaller(t *testing.T) {
	defer func() {
		if got := recover(); got != "bug" {
			t.Errorf("got panic %v, want bug", got)
		}
	}()
	inParallel(3, func(i int) {
		if i == 2 {
			panic("bug")
		}
	})
}

func TestPanicInAScanStopsOnlyItsOperation(t *testing.T) {
	o := NewRunner(func(func(*View) error) error { panic("bug") }, nil, clock.New(time.Now), slog.New(slog.DiscardHandler))
	c, err := o.next(t.Context(), &job{Operation: task.Operation{ID: 7, OperationPlan: task.OperationPlan{Filter: "true"}}})
	if abort, ok := c.(*task.AbortOperation); err != nil || !ok || abort.ID != 7 || !strings.Contains(abort.Why, "internal error: bug") {
		t.Errorf("got %+v and error %v, want the operation to be stopped for an internal error", c, err)
	}
}
