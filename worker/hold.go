package worker

import (
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxHoldReason is the servers' limit on the reason of a hold, in bytes.
const maxHoldReason = 256

// HoldKey is like Snooze, but also holds the task's fair key for d: none of the queue's tasks with
// that key starts, on any worker. For a task without a key, it holds the queue's tasks without a
// key. Return it when a third party limits one customer.
//
// The task keeps its place ahead of the key's other tasks. Running tasks continue. The hold never
// shortens an earlier one. A viewer cannot read the reason, which is
// truncated to 256 bytes.
//
// If d is not positive, it is a plain snooze.
func HoldKey(d time.Duration, reason string) error {
	if d <= 0 {
		return Snooze(0)
	}
	return &snoozeError{delay: min(d, maxDelay), holdsKey: true, holdReason: clip(reason, maxHoldReason)}
}

// fairKey identifies the tasks that HoldKey holds.
type fairKey struct{ queue, key string }

func fairKeyOf(t *rowlockv1.LeasedTask) fairKey { return fairKey{t.GetQueue(), t.GetFairKey()} }

// holdKey is called after the outcome of l, which holds its key, has been queued. The servers do
// not revoke the key's other leases, so the worker releases those that have not started, and those
// that arrive until the outcome is acknowledged. The releases follow the outcome, and so cannot be
// leased again. The caller holds mu.
func (lt *leaseTable) holdKey(l *lease) {
	key := fairKeyOf(l.given)
	lt.pendingHolds[key] = l
	for range lt.queue.len() {
		next := lt.queue.pop()
		if next.state != leaseQueued {
			continue
		}
		if fairKeyOf(next.given) == key {
			lt.releaseHeld(next)
		} else {
			lt.queue.push(next)
		}
	}
}

// isHeld reports whether an unacknowledged outcome holds the key of l. The caller holds mu.
func (lt *leaseTable) isHeld(l *lease) bool {
	return len(lt.pendingHolds) > 0 && lt.pendingHolds[fairKeyOf(l.given)] != nil
}

func (lt *leaseTable) releaseHeld(l *lease) {
	lt.countOutcome(Released)
	lt.releaseUnstarted(l)
}

// forgetHold is called when l leaves the table. From then on, the servers enforce its hold. The
// caller holds mu.
func (lt *leaseTable) forgetHold(l *lease) {
	if key := fairKeyOf(l.given); len(lt.pendingHolds) > 0 && lt.pendingHolds[key] == l {
		delete(lt.pendingHolds, key)
	}
}
