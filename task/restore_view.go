package task

// Timeline returns the current timeline.
func (v View) Timeline() Timeline { return v.m.timeline }

// Suspended returns the current suspension, or false if the cluster is not suspended.
func (v View) Suspended() (Suspension, bool) { return v.m.suspension, v.m.isClusterSuspended() }

// Archived returns how far the log has been archived.
func (v View) Archived() Archived { return v.m.archived }
