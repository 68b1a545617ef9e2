package alert

import (
	"sync"
	"time"
)

// A record has the values at which its causes began to fire, because storing each later measurement
// would add a log entry for every Look. The leader keeps the latest measurements in memory.

// readings has the result of the last evaluation of each alert.
type readings struct {
	mu      sync.Mutex // guards byAlert
	byAlert map[string]reading
}

// reading is the result of one evaluation of an alert.
type reading struct {
	found []Cause
	at    time.Time
}

func (r *readings) set(alert string, found []Cause, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byAlert == nil {
		r.byAlert = map[string]reading{}
	}
	r.byAlert[alert] = reading{found: found, at: at}
}

// keepOnly drops the readings of all alerts except the given ones.
func (r *readings) keepOnly(records []*Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	kept := map[string]reading{}
	for _, record := range records {
		kept[record.Name] = r.byAlert[record.Name]
	}
	r.byAlert = kept
}

// Current returns a cause of an alert as the last evaluation found it, and the time of that evaluation.
// ok is false if it did not find the cause, or if this member has not evaluated the alert as the leader.
func (k *Keeper) Current(alert, causeID string) (cause Cause, at time.Time, ok bool) {
	k.readings.mu.Lock()
	last := k.readings.byAlert[alert]
	k.readings.mu.Unlock()

	found := findCause(last.found, causeID)
	if found == nil || found.endedAt != 0 || !k.node.Serving() {
		return Cause{}, time.Time{}, false
	}
	return *found, last.at, true
}
