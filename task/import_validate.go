package task

// queueAdmission reports whether n more queues can be created without evicting one that is spared.
type queueAdmission func(n int, spared func(name string) bool) bool

// validateImport decides whether a task can be imported, and returns its dependencies. It changes
// nothing itself, but the function admit may evict idle queues.
func (m *Machine) validateImport(c *ImportTasks, t *ImportedTask, admit queueAdmission) (Item, resolvedParents) {
	item := Item{ID: t.ID}
	s := m.index.get(t.ID)
	switch {
	case s != 0:
		item.State = m.tasks.at(s).state
		item.Code = m.mayReplace(c, m.tasks.at(s))
	case t.Found.Finished():
		item.State = t.Found
		item.Code = TaskExists
	default:
		item.Code = m.admitID(t.ID)
	}
	if item.Code == OK {
		item.Code = m.admitImport(t, admit)
	}
	if item.Code == OK {
		item.Other, item.Code = m.admitKey(t)
	}
	var deps resolvedParents
	if item.Code == OK {
		deps, item.Code = m.parentsOf(t)
	}
	if item.Code == OK {
		item.State = None
	}
	return item, deps
}

// mayReplace decides whether an imported task may replace r, a live task with the same ID.
func (m *Machine) mayReplace(c *ImportTasks, r *record) Code {
	switch {
	case !c.Replace || r.state == Running:
		return TaskExists
	// Deleting the live task would end the wait of the tasks that depend on it.
	case m.blockedOn[r.id] != nil || m.parents.byID[r.id] != nil || m.index.get(m.spawnerOf(r)) != 0:
		return HasDependants
	}
	return OK
}

// admitID refuses an implausibly high ID, because importing it would use up all lower IDs.
func (m *Machine) admitID(id ID) Code {
	if id == 0 || (id >= m.nextID && id > ID(m.now/second)<<20+importSlack) {
		return IDOutOfRange
	}
	return OK
}

// IsAhead reports whether an ID is too high to import only because of the time. Either the cluster
// that assigned it had a clock that was ahead, or this one has applied no entry for a while.
func (m *Machine) IsAhead(id ID) bool { return id != 0 && id < 1<<52 && m.admitID(id) != OK }

// admitImport validates the task's own fields and checks that its queues can accept it.
func (m *Machine) admitImport(t *ImportedTask, admit queueAdmission) Code {
	if len(t.Payload) > maxPayload || !t.validSteps(&m.bounds) || !importable(t.State) || (t.State == DeadLetter && t.Reason == NoReason) {
		return Invalid
	}
	q := m.queueNames[t.Queue]
	missing := b2i(q == nil)
	planned := newQueues{}
	allowed := q != nil || m.admitsQueue(t.Queue, planned)
	if t.State == DeadLetter && t.Origin != "" && t.Origin != t.Queue && m.queueNames[t.Origin] == nil {
		missing++
		allowed = allowed && m.admitsQueue(t.Origin, planned)
	}
	if !allowed {
		return QuotaExceeded
	}
	if missing > 0 && !admit(missing, func(name string) bool { return name == t.Queue || name == t.Origin }) {
		return TooManyQueues
	}
	switch {
	case q == nil:
		return OK
	case q.mode == QueueDraining:
		return Draining
	case !countsForQuota(t.State):
		return OK
	case t.ID < q.purgeMark && t.ID > q.purgeCursor: // the purge would delete the task immediately
		return BeingPurged
	}
	var replaced *record
	if s := m.index.get(t.ID); s != 0 {
		if r := m.tasks.at(s); m.queueOf(r) == q && countsForQuota(r.state) {
			replaced = r
		}
	}
	if !q.admits(len(t.Payload), replaced) {
		return QueueFull
	}
	return OK
}

// importable reports whether a task may be imported in state s.
func importable(s State) bool {
	return s == Scheduled || s == Blocked || s == Pending || s == DeadLetter
}

// admitKey checks that an imported task's unique key is available, and otherwise returns the key's
// holder. A dead letter needs no key.
func (m *Machine) admitKey(t *ImportedTask) (holder uint64, code Code) {
	q := m.queueNames[t.Queue]
	if t.UniqueKey == "" || t.State == DeadLetter || q == nil {
		return 0, OK
	}
	key := makeUniqueKey(q.number, t.UniqueKey)
	e, taken := m.unique[key]
	if taken && e.holder != t.ID && (e.until > m.now || m.hasKey(e.holder, key)) {
		return uint64(e.holder), UniqueTaken
	}
	return 0, OK
}

// parentsOf resolves the dependencies of an imported task.
func (m *Machine) parentsOf(t *ImportedTask) (resolvedParents, Code) {
	n := NewTask{Edges: t.Edges, Ended: t.Ended}
	if t.State == Blocked {
		for _, e := range t.Edges {
			if e.Parent == t.ID {
				return resolvedParents{}, Invalid
			}
			if m.index.get(e.Parent) != 0 || t.parentCompleted(e.Parent) || t.parentCancelled(e.Parent) {
				if m.hasPendingCascade(t, e.Parent) {
					return resolvedParents{}, DependencyFailed
				}
				continue
			}
			return resolvedParents{}, ParentMissing
		}
		return m.resolveParents(&n)
	}
	var deps resolvedParents
	for _, e := range t.Edges {
		kept := m.index.get(e.Parent) != 0 || t.parentCompleted(e.Parent) || t.parentCancelled(e.Parent)
		if kept && e.Member == 0 && e.Parent != t.ID && deps.whenOf(e.Parent) == edgeWhenCount {
			deps.parents = append(deps.parents, Edge{Parent: e.Parent, When: e.When})
		}
	}
	return deps, OK
}

// whenOf returns the condition of the edge to parent, or edgeWhenCount if there is no such edge.
func (l *resolvedParents) whenOf(parent ID) EdgeWhen {
	for _, e := range l.parents {
		if e.Parent == parent {
			return e.When
		}
	}
	return edgeWhenCount
}

// hasPendingCascade reports whether a pending cascade for an earlier end of parent covers t's ID.
// That cascade would wrongly notify t, which is meant to wait for the parent's next run.
func (m *Machine) hasPendingCascade(t *ImportedTask, parent ID) bool {
	for _, c := range m.cascades {
		if c.parent == parent && t.ID < c.below {
			return true
		}
	}
	return false
}
