package task

// View is the read API of a Machine, and all that readers outside this package get. It needs only
// the read lock, and is valid while the caller holds it. Its methods are in this file and in the
// files that end in _view.go, one for each subject.
//
// Invariants:
//   - No method changes the machine, not even a cache. TestReadsChangeNothing checks that.
//   - Apply reaches no function of these files, so a change to one needs no feature level.
//     test/archtest checks that.
//
// A query may call a rule, which is any function outside these files. If Apply needs an answer that
// a query gives, the logic becomes a rule in the subject's own file, and the query calls it.
type View struct{ m *Machine }

// View returns the machine's read API.
func (m *Machine) View() View { return View{m} }

// Counters returns the current counters of IDs and tokens.
func (v View) Counters() Counters { return v.m.currentCounters() }

// HasAssignedIDs reports whether the cluster has ever had a task, or anything else that takes its
// ID from the same counter.
func (v View) HasAssignedIDs() bool { return v.m.hasAssignedIDs() }

// PredictIDs returns how many IDs a command would assign, and whether Machine.Skip can take its
// place without affecting other tasks.
func (v View) PredictIDs(c Command) (ids uint64, exact bool) { return v.m.predictIDs(c) }

// Now returns the state time.
func (v View) Now() Time { return v.m.now }

// LiveTasks returns the number of tasks in memory.
func (v View) LiveTasks() uint64 { return v.m.tasks.Live() }

// FeatureLevel returns the cluster's feature level, which all members support. It never decreases.
func (v View) FeatureLevel() uint32 { return v.m.level }

// NextTimer returns the state time at which the next Tick is due, which may be in the past. It
// returns false if no Tick is needed, as while the cluster is suspended.
func (v View) NextTimer() (Time, bool) {
	if v.m.isClusterSuspended() || v.m.isRewinding() {
		return 0, false
	}

	var next Time
	found := len(v.m.alarms) > 0
	if found {
		next = v.m.alarms[0].at
	}

	// A kind of record that does not use alarms reports its own work: busy means that some is left
	// over, and next returns the earliest deadline.
	for i := range recordKinds {
		kind := &recordKinds[i]
		if kind.busy != nil && kind.busy(v.m) {
			return v.m.now, true
		}
		if kind.next == nil {
			continue
		}
		if at, ok := kind.next(v.m); ok && (!found || at < next) {
			next = at
			found = true
		}
	}
	return next, found
}
