package operation

import (
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

func TestCanaryDelayIsPrintedAfterAGraceAndThenRarely(t *testing.T) {
	var delay canaryDelay
	var printed []int
	for second := range 200 {
		op := &client.OperationInfo{State: client.OperationWaiting, Message: "the queue is paused"}
		if second == 100 {
			op.Message = "" // the next stage begins
		}
		if delay.isNews(op, time.Unix(int64(second), 0)) {
			printed = append(printed, second)
		}
	}
	if want := []int{2, 62, 103, 163}; !slices.Equal(printed, want) {
		t.Errorf("printed at %v s, want %v", printed, want)
	}
}
