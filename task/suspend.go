package task

import "strings"

// maxSuspendedWhy is the maximum length of Suspension.Why in bytes.
const maxSuspendedWhy = 1 << 10

// Suspension is the state in which a restored cluster starts. Requests can create and change tasks, but nothing happens automatically: no
// task is leased, and timers, schedules, bulk operations, callbacks and retention are paused. Worker sessions still open and expire.
//
// Invariant: no task runs while the cluster is suspended.
type Suspension struct {
	Since Time // state time, or 0 if the cluster is not suspended
	Why   string
}

// ResumeCluster ends the suspension. Items[0].Other is 1 if the cluster was suspended, and otherwise 0. Overdue work is then handled as
// after an outage of the same length.
type ResumeCluster struct{}

// Suspended returns the current suspension, or false if the cluster is not suspended.
func (m *Machine) Suspended() (Suspension, bool) { return m.suspension, m.suspended() }

func (m *Machine) suspended() bool { return m.suspension.Since != 0 }

func (m *Machine) suspend(since Time, why string) {
	m.suspension = Suspension{Since: max(since, 1), Why: strings.Clone(cut(why, maxSuspendedWhy))}
}

// resumeCluster ends the suspension, announces the queues with pending tasks and applies the overdue retention.
func (m *Machine) resumeCluster() Result {
	if !m.suspended() {
		return Result{Items: []Item{{}}}
	}
	m.suspension = Suspension{}
	for q := range m.allQueues() {
		if q.live[Pending] > 0 {
			m.announce(q)
		}
		m.retain(q)
	}
	return Result{Items: []Item{{Other: 1}}}
}
