package chaos

import (
	"fmt"
	"sync"
	"time"
)

// clockSlack is the allowed difference between the cluster's clock and the ledger's. A restored state may or may not contain an operation that
// is this close to the restore point.
const clockSlack = 300 * time.Millisecond

// fate says whether a task must exist.
type fate int

const (
	live fate = iota // the task must exist
	lost             // a restore discarded the task, and it must never reappear
	open             // the task was enqueued near a restore point, and may or may not exist
)

// record holds what the cluster has acknowledged about a task.
type record struct {
	id    string
	queue string
	fate  fate
	// ends is true if the task must eventually complete.
	ends bool

	// The start and response times of the enqueue call and of the completion call. The latter two are zero until a completion is
	// acknowledged.
	began, acked         time.Time
	doneBegan, doneAcked time.Time
	// The highest fencing token seen, and when it was received.
	token   uint64
	tokenAt time.Time
	// restores is the number of restores that the record accounts for.
	restores int
}

// before reports whether the enqueue had certainly finished at the given time, and after whether it had certainly not begun.
func (r *record) before(at time.Time) bool { return r.acked.Before(at.Add(-clockSlack)) }
func (r *record) after(at time.Time) bool  { return r.began.After(at.Add(clockSlack)) }

// doneBefore and doneAfter are like before and after for the completion. Both are false if no completion was acknowledged.
func (r *record) doneBefore(at time.Time) bool {
	return !r.doneAcked.IsZero() && r.doneAcked.Before(at.Add(-clockSlack))
}

func (r *record) doneAfter(at time.Time) bool {
	return !r.doneAcked.IsZero() && r.doneBegan.After(at.Add(clockSlack))
}

// restored describes a restore into the cluster: its restore point, and the time since which the cluster is suspended.
type restored struct{ to, since time.Time }

// lease is a lease that a worker deliberately keeps past its expiry.
type lease struct {
	id    string
	token uint64
	at    time.Time
}

// ledger records what the cluster has acknowledged, independently of the cluster.
type ledger struct {
	mu       sync.Mutex // guards the fields below
	records  map[string]*record
	order    []*record
	tokens   map[uint64]string // task IDs, by fencing token
	held     map[string]lease
	restores []restored
}

func newLedger() *ledger {
	return &ledger{records: map[string]*record{}, tokens: map[uint64]string{}, held: map[string]lease{}}
}

// epoch returns the number of known restores. Callers read it before a call and pass it on with the result.
func (l *ledger) epoch() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.restores)
}

// accept records an acknowledged enqueue.
func (l *ledger) accept(id, queue string, ends bool, began time.Time, epoch int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other := l.records[id]; other != nil {
		return fmt.Errorf("two calls received the same ID %s: the first was acknowledged %s, the second %s", id, other.acked, time.Now())
	}
	r := &record{id: id, queue: queue, ends: ends, began: began, acked: time.Now(), restores: epoch}
	l.records[id] = r
	l.order = append(l.order, r)
	return nil
}

// token records a fencing token. It fails if the token was issued for another task.
func (l *ledger) token(id string, token uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, ok := l.tokens[token]; ok && other != id {
		return fmt.Errorf("token %d was given out for %s and for %s", token, other, id)
	}
	l.tokens[token] = id
	return nil
}

// lease records a lease from a call that started at began. It fails if the task was already completed or the token did not increase.
func (l *ledger) lease(id string, token uint64, began time.Time) error {
	if err := l.token(id, token); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.records[id]
	if r == nil {
		return nil // the enqueue's response is still in flight, or was lost
	}
	if !r.doneAcked.IsZero() && began.After(r.doneAcked) {
		return fmt.Errorf("task %s was handed out under token %d, though its completion had been acknowledged %s before", id, token, began.Sub(r.doneAcked))
	}
	if began.After(r.tokenAt) && token <= r.token {
		return fmt.Errorf("task %s was handed out under token %d after token %d", id, token, r.token)
	}
	if token > r.token {
		r.token, r.tokenAt = token, time.Now()
	}
	return nil
}

// hold records a lease that a worker deliberately lets expire, so that an outcome can later be reported under its stale token. It returns
// false if a lease of that task, or too many leases, are already recorded.
func (l *ledger) hold(id string, token uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.held[id]; ok || len(l.held) >= 40 {
		return false
	}
	l.held[id] = lease{id, token, time.Now()}
	return true
}

// overtaken removes and returns a task's lease from l.held, if a call that began later has leased the task under a different token.
func (l *ledger) overtaken(id string, token uint64, began time.Time) (lease, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept, ok := l.held[id]
	if !ok || kept.token == token || began.Before(kept.at) {
		return lease{}, false
	}
	delete(l.held, id)
	return kept, true
}

// takeHeld removes and returns the deliberately unfinished leases that were added to l.held before the given time.
func (l *ledger) takeHeld(until time.Time) (list []lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, kept := range l.held {
		if kept.at.Before(until) {
			list = append(list, kept)
			delete(l.held, id)
		}
	}
	return list
}

// complete records an acknowledged completion. It ignores a call that began before the latest restore.
func (l *ledger) complete(id string, began time.Time, epoch int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.records[id]; r != nil && r.doneAcked.IsZero() && epoch == len(l.restores) {
		r.doneBegan, r.doneAcked = began, time.Now()
	}
}

// restore records a restore.
func (l *ledger) restore(to, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restores = append(l.restores, restored{to, since})
}

// snapshot copies the records, and returns the last restore and the number of restores.
func (l *ledger) snapshot() (list []record, last restored, restores int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.order {
		list = append(list, *r)
	}
	if n := len(l.restores); n > 0 {
		last = l.restores[n-1]
	}
	return list, last, len(l.restores)
}

// counts returns the numbers of acknowledged enqueues and completions.
func (l *ledger) counts() (accepted, completed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.order {
		if !r.doneAcked.IsZero() {
			completed++
		}
	}
	return len(l.order), completed
}

// settle updates a record after a restore. Unless done is true, it forgets the task's completion.
func (l *ledger) settle(id string, f fate, done bool, restores int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.records[id]
	r.fate, r.restores = f, restores
	if !done {
		r.doneBegan, r.doneAcked = time.Time{}, time.Time{}
	}
}
