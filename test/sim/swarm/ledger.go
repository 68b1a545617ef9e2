package swarm

import (
	"fmt"
	"sync"
	"time"
)

// ledger records what the clients and workers have sent and received, and checks each response against the earlier ones.
//
// An era is the life of one cluster. A replacement starts the next era, and may lose anything that was acknowledged before. Identifiers
// must be unique across all eras.
type ledger struct {
	sessionTTL time.Duration
	fail       func(format string, args ...any)

	mu          sync.Mutex // guards the fields below, and all records, sessions and leases
	era         int
	records     map[string]*record // by name
	owners      map[string]*record // by task ID
	issued      map[string]bool    // the session and producer IDs
	latest      *record            // the task of this era's last acknowledged enqueue or completion
	disruptions []*disruption
	counts      map[string]int
}

// record describes one enqueue of a task. The task's payload is its name, which no other task has.
type record struct {
	name, id string
	sent     moment
	acked    moment
	refused  bool              // the cluster said that the enqueue had no effect
	leases   map[uint64]*lease // by token; only those of the era in which the enqueue was sent

	completed moment // when a completion was acknowledged
	result    string // of that completion
}

// moment is a time in an era. The zero value means never.
type moment struct {
	era int
	at  time.Time
}

// precedes reports whether m is in the same era as other, and earlier.
func (m moment) precedes(other moment) bool { return m.era == other.era && m.at.Before(other.at) }

// disruption is the time for which a fault was in effect.
type disruption struct {
	began, ended time.Time
	partition    bool
}

func newLedger(ttl time.Duration, fail func(string, ...any)) *ledger {
	return &ledger{
		sessionTTL: ttl, fail: fail, era: 1,
		records: map[string]*record{}, owners: map[string]*record{}, issued: map[string]bool{}, counts: map[string]int{},
	}
}

func (l *ledger) lock() (unlock func()) {
	l.mu.Lock()
	return l.mu.Unlock
}

// now returns the current moment. The caller must hold l.mu.
func (l *ledger) now() moment { return moment{l.era, time.Now()} }

func (l *ledger) currentEra() int {
	defer l.lock()()
	return l.era
}

// nextEra must be called while no member runs and no response is in flight.
func (l *ledger) nextEra() {
	defer l.lock()()
	l.era, l.latest = l.era+1, nil
}

func (l *ledger) count(branch string) {
	defer l.lock()()
	l.counts[branch]++
}

func (l *ledger) disruption(partition bool) (end func()) {
	defer l.lock()()
	d := &disruption{began: time.Now(), partition: partition}
	l.disruptions = append(l.disruptions, d)
	return func() {
		defer l.lock()()
		d.ended = time.Now()
	}
}

// newTask returns the record of an enqueue that is about to be sent.
func (l *ledger) newTask() *record {
	defer l.lock()()
	t := &record{name: fmt.Sprint("task-", len(l.records)), sent: l.now(), leases: map[uint64]*lease{}}
	l.records[t.name] = t
	return t
}

func (l *ledger) enqueued(t *record, id string) {
	defer l.lock()()
	l.identify(id, t.name)
	t.id, t.acked, l.latest = id, l.now(), t
}

func (l *ledger) notEnqueued(t *record) {
	defer l.lock()()
	t.refused = true
	l.counts[refusedEnqueue]++
}

// identify records that a response has given an ID to the named task, and returns the task. The caller must hold l.mu.
func (l *ledger) identify(id, name string) *record {
	t := l.records[name]
	if other := l.owners[id]; other != nil && other != t {
		l.fail("the task ID %s was issued for %s and for %s", id, other.name, name)
	}
	l.owners[id] = t
	return t
}

// issue records a new session or producer ID.
func (l *ledger) issue(kind string, id uint64) {
	defer l.lock()()
	name := fmt.Sprint(kind, " ID ", id)
	if l.issued[name] {
		l.fail("the %s was issued twice", name)
	}
	l.issued[name] = true
}

// latestChange returns a copy of the record that changed last. It returns false if this era has none.
func (l *ledger) latestChange() (t record, now moment, ok bool) {
	defer l.lock()()
	if l.latest == nil {
		return t, now, false
	}
	return *l.latest, l.now(), true
}
