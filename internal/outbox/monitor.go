package outbox

import (
	"fmt"
	"sync/atomic"
	"time"

	library "github.com/rowlock/rowlock/client/outbox"
)

// Monitor holds what a relay last knew about its table. It is safe for concurrent use.
type Monitor struct{ last atomic.Pointer[library.Stats] }

// NewMonitor returns the monitor of a table that has not been read.
func NewMonitor(table library.AnyTable) *Monitor {
	m := &Monitor{}
	m.last.Store(&library.Stats{Table: fmt.Sprint(table)})
	return m
}

// Stats returns the latest figures.
func (m *Monitor) Stats() library.Stats { return *m.last.Load() }

// publish records the state of an index that has just been refreshed.
func (m *Monitor) publish(x *index) {
	s := library.Stats{Table: m.Stats().Table, Waiting: x.rows.len - x.rejected.len, Rejected: x.rejected.len, LastRead: time.Now()}
	if first := x.rows.first(); first != nil {
		s.OldestSeen = first.seen
	}
	if x.hasUnreadRows {
		s.Waiting += int(max(0, x.highestPosition-x.readTo))
	}
	m.last.Store(&s)
}
