package journal

import (
	"cmp"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// noteAttemptsLeft takes the servers' count from the result of a write. Concurrent writes may
// return in any order, but only one that forgets entries can lower the count. The caller holds mu.
func (j *Journal) noteAttemptsLeft(w *pb.JournalWrite, r *pb.JournalWriteResult) {
	if left := r.GetAttemptsLeft(); left > j.attemptsLeft.Load() || (left > 0 && len(w.GetForget()) > 0) {
		j.attemptsLeft.Store(left)
	}
}

// IsLastAttempt reports whether a failure of the journal's attempt, whose lease is t, would be
// final. The journal need not have started.
func (j *Journal) IsLastAttempt(t *pb.LeasedTask) bool {
	return cmp.Or(j.attemptsLeft.Load(), t.GetAttemptsLeft()) == 1
}
