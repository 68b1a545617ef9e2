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
	if left := cmp.Or(j.attemptsLeft.Load(), t.GetAttemptsLeft()); left > 0 {
		return left == 1
	}
	// Below feature level 10 the servers do not send the count, so this is an estimate.
	attempt := t.GetAttempt()
	limit := t.GetMaxAttempts()
	if j.Restarted() {
		attempt = 1
	} else if t.GetJournal() == nil { // deaths do not count; with a journal, the server may have added them to the limit
		attempt -= min(attempt, t.GetWorkerDeaths())
	}
	return limit > 0 && attempt >= limit && (attempt == 1 || !j.progressed.Load())
}
