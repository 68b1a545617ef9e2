package work

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// A wakeup makes every requester worth examining again. If the search also restarted, it might never reach the only eligible worker.
func TestSearchContinuesAfterIneligibleWorkers(t *testing.T) {
	l := &waitList{}
	for session := range uint64(2 * maxCandidates) {
		l.add(&leaseRequester{session: session + 1, capacity: 1, payloadSize: 1, waitLists: []*waitList{l}})
	}
	m := task.NewMachine()
	l.share(nil, m.View())
	l.wakeups++
	l.share(nil, m.View())
	if last := l.requesters[len(l.requesters)-1]; !last.starved() {
		t.Error("two searches did not reach the last worker")
	}
}
