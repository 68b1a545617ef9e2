package task

// The holder of an ordered key carries the key to the queue that it is moved or imported to, unless
// the key is in use there. Otherwise the tasks that arrive with it would overtake it while it waits
// for a retry.
//
// A command finds its carriers before it changes anything, so a holder need not be listed first.

// mayCarry reports whether a key is free in q for the task id. An import may replace the key's
// holder.
func (m *Machine) mayCarry(id ID, q *queue, key string) bool {
	if m.level < levelCarriedKeys {
		return false
	}
	if q == nil {
		return true
	}
	n, used := m.singletons.byKey[queueKey{q.number, key}]
	return !used || m.singletons.Get(n).holder == id
}

// carriesKey reports whether a task would carry a key to q.
func (m *Machine) carriesKey(r *record, q *queue) bool {
	return r.flags&flagHoldsSingleton != 0 && m.mayCarry(r.id, q, m.keysOf(r).singleton)
}

// movedCarriers returns the tasks that would carry a key to q.
func (m *Machine) movedCarriers(ids []ID, q *queue) map[ID]bool {
	carriers := map[ID]bool{}
	for _, id := range ids {
		if s := m.index.Get(id); s != 0 && m.carriesKey(m.tasks.At(s), q) {
			carriers[id] = true
		}
	}
	return carriers
}

// importedCarriers reports for each task whether it would carry a key. A blocked task never does,
// because its parent may need the key.
func (m *Machine) importedCarriers(tasks []ImportedTask) []bool {
	carriers := make([]bool, len(tasks))
	for i := range tasks {
		t := &tasks[i]
		started := (t.Attempt > 0 || t.Started) && (t.State == Pending || t.State == Scheduled)
		carriers[i] = started && m.keepsOrder(&t.NewTask) && m.mayCarry(t.ID, m.queueNames[t.Queue], t.SingletonKey)
	}
	return carriers
}

// holdCarriedKey makes a carrier the holder of its key, unless another one has arrived first. The
// task must not be in a lane.
func (m *Machine) holdCarriedKey(r *record) {
	g := m.singletonFor(m.queueOf(r), m.keysOf(r).singleton)
	if g.holder != 0 {
		return
	}
	r.flags |= flagHoldsSingleton
	g.holder = r.id
	m.updateLanes(g)
}
