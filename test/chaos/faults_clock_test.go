package chaos

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestWitnessesDetectTimeJumps(t *testing.T) {
	now := time.Now()
	w := witnesses{delayed: "D", finished: "F", began: now, acked: now}
	delayed := func(state rowlockv1.Task_State, off time.Duration) *rowlockv1.Task {
		return &rowlockv1.Task{State: state, RunAt: timestamppb.New(now.Add(witnessDelay + off))}
	}
	waiting, cancelled := delayed(rowlockv1.Task_scheduled, 0), &rowlockv1.Task{State: rowlockv1.Task_cancelled}
	if err := w.problems(waiting, cancelled, "F"); err != nil {
		t.Errorf("unchanged witnesses: got %v, want no error", err)
	}
	for what, err := range map[string]error{
		"a task is due early":    w.problems(delayed(rowlockv1.Task_pending, 0), cancelled, "F"),
		"a run time is early":    w.problems(delayed(rowlockv1.Task_scheduled, -clockOffsets[0]), cancelled, "F"),
		"a run time is late":     w.problems(delayed(rowlockv1.Task_scheduled, clockOffsets[0]), cancelled, "F"),
		"a waiting task is lost": w.problems(nil, cancelled, "F"),
		"the history is lost":    w.problems(waiting, nil, "F"),
		"a request ID is lost":   w.problems(waiting, cancelled, "G"),
	} {
		if err == nil {
			t.Errorf("%s: got no error, want a violation", what)
		}
	}
}
