package doctor

// checkJoin reports a member that has peers, but would not look for them after losing its disk.
func (d *Doctor) checkJoin(m *member) {
	if alone, _ := m.metrics.gauge("rowlock_bootstraps_alone"); alone == 1 && len(m.status.GetMembers()) > 1 {
		d.add(Warning, "join", m.status.GetNodeId(), "restart it with --join and the API addresses of all members, and without --bootstrap-expect 1",
			"it has --bootstrap-expect 1 and no --join: if it loses its disk, it starts a second cluster")
	}
}
