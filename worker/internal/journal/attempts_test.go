package journal

import (
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestLastAttemptIsEstimatedBelowLevel10(t *testing.T) {
	tests := []struct {
		name             string
		lease            *pb.LeasedTask
		progressed, want bool
	}{
		{"at the limit", &pb.LeasedTask{Attempt: 3, MaxAttempts: 3}, false, true},
		{"after a death", &pb.LeasedTask{Attempt: 3, MaxAttempts: 3, WorkerDeaths: 1}, false, false},
		{"after a step", &pb.LeasedTask{Attempt: 3, MaxAttempts: 3}, true, false},
		{"with one attempt", &pb.LeasedTask{Attempt: 1, MaxAttempts: 1}, true, true},
	}
	for _, tt := range tests {
		var j Journal
		j.progressed.Store(tt.progressed)
		if j.noteAttemptsLeft(&pb.JournalWrite{}, &pb.JournalWriteResult{}); j.IsLastAttempt(tt.lease) != tt.want {
			t.Errorf("%s: IsLastAttempt is %v", tt.name, !tt.want)
		}
	}
}

func TestOvertakenResponseDoesNotLowerAttemptsLeft(t *testing.T) {
	var j Journal
	for _, left := range []uint32{3, 1} {
		j.noteAttemptsLeft(&pb.JournalWrite{}, &pb.JournalWriteResult{AttemptsLeft: &left})
	}
	if j.IsLastAttempt(&pb.LeasedTask{AttemptsLeft: new(uint32(1))}) {
		t.Error("the attempt is the last, although a write has restarted the count")
	}
}
