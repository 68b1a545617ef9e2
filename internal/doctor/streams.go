package doctor

// streamLimits are the limits on what clients keep open at one member.
var streamLimits = []struct {
	metric, unit string
	max          float64
}{
	{"rowlock_watchers", "watches", 256},
	{"rowlock_live_streams", "live streams", 1000},
	{"rowlock_task_waiters", "requests that wait for a task", 10_000},
}

// streams reports the limits on open streams and waiting requests that a member has nearly reached.
func (d *Doctor) streams(m *member) {
	for _, l := range streamLimits {
		if open, _ := m.metrics.gauge(l.metric); open >= nearLimit*l.max {
			d.add(Warning, "streams", m.status.GetNodeId(), "find the client that does not close them, or spread the clients over the members",
				"%.0f %s are open; from %.0f, only teams that have few can open more", open, l.unit, l.max)
		}
	}
}
