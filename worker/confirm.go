package worker

import (
	"context"
	"time"
)

// A crash counts as a worker death only for tasks that the leader knows have started. A handler
// therefore waits until the leader has confirmed its start, by responding to a heartbeat in the
// same message. Only the first delivery of a kind that is known to be quick skips that round trip,
// unless the task allows only one death. If such a task crashes the worker, it is redelivered, and
// its next crashes count.

// maxQuickKinds limits the number of kinds that a worker remembers as quick.
const maxQuickKinds = 1024

// confirmations tracks which starts need the leader's confirmation. It is guarded by leaseTable.mu.
type confirmations struct {
	quick   map[string]bool // kinds whose last handler took less than quickTask
	unsent  []*lease        // leases whose start is in the message that is being built
	pending []confirmation  // ordered by sequence number
}

type confirmation struct {
	sequence uint64 // the heartbeat whose response confirms the start
	lease    *lease
}

func (c *confirmations) needed(l *lease) bool {
	return l.given.GetRedelivered() || l.given.GetWorkerDeaths() > 0 || l.allowsOneDeath() || !c.quick[l.given.GetKind()]
}

func (c *confirmations) observe(kind string, took time.Duration) {
	switch {
	case took >= quickTask:
		delete(c.quick, kind)
	case !c.quick[kind] && len(c.quick) < maxQuickKinds:
		c.quick[kind] = true
	}
}

// awaitConfirmation blocks until the leader knows that the lease has started, or ctx is done.
func (l *lease) awaitConfirmation(ctx context.Context) {
	if l.confirmed == nil {
		return
	}
	select {
	case <-l.confirmed:
	case <-ctx.Done():
	}
}

// needsBeat reports whether the message that was just filled has a start that must be confirmed.
func (lt *leaseTable) needsBeat() bool {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	return len(lt.confirm.unsent) > 0
}

// confirmWith records the sequence number of the heartbeat that is sent with the message that was
// just filled. It reports whether the heartbeat must list the leases: the response then revokes one
// that has ended before its start was saved, whose task could otherwise start twice.
func (lt *leaseTable) confirmWith(sequence uint64) (needsList bool) {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for _, l := range lt.confirm.unsent {
		lt.confirm.pending = append(lt.confirm.pending, confirmation{sequence, l})
		needsList = needsList || l.allowsOneDeath()
	}
	lt.confirm.unsent = emptied(lt.confirm.unsent)
	return needsList
}

// confirmed starts the handlers that were waiting for a heartbeat up to sequence.
func (lt *leaseTable) confirmed(sequence uint64) {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	pending := lt.confirm.pending
	for ; len(pending) > 0 && pending[0].sequence <= sequence; pending = pending[1:] {
		l := pending[0].lease
		l.unconfirmed = false
		if l.state == leaseRunning {
			lt.startTiming(l)
		}
		close(l.confirmed)
		pending[0].lease = nil
	}
	lt.confirm.pending = pending
}
