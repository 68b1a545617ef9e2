package task

import "slices"

// stage holds the open classes of a queue whose tasks require the same labels and are reserved for the same session. A worker's eligibility
// is checked once for the whole stage.
type stage struct {
	number   uint32
	key      stageKey
	require  []Label
	heaps    [2][priorities]nodes // indexed by suspect (0 or 1) and priority
	nonEmpty [2]uint16            // bit mask of the priorities that have an open class
	ready    [2]uint64            // number of eligible tasks, indexed by suspect
	classes  int                  // number of classes, open or not
}

// stageKey holds the attributes that the tasks of a stage share.
type stageKey struct {
	requirement uint32 // interned number of the required labels, or 0
	session     uint64 // session for which the tasks are reserved, or 0
}

// stages holds all stages by number. Numbers are reused and differ between members.
type stages struct {
	all  []*stage // index 0 is unused
	free []uint32
}

// newStage adds a stage to a queue.
func (m *Machine) newStage(q *queue, key stageKey, require []Label) *stage {
	s := &stage{key: key, require: cloneLabels(require)}
	t := &m.stages
	if last := len(t.free) - 1; last >= 0 {
		s.number, t.free = t.free[last], t.free[:last]
		t.all[s.number] = s
	} else {
		s.number = uint32(len(t.all))
		t.all = append(t.all, s)
	}
	q.stages = append(q.stages, s)
	if key != (stageKey{}) {
		q.stageOf[key] = s
	}
	return s
}

// openStages creates a queue's default stage.
func (m *Machine) openStages(q *queue) {
	q.stageOf = map[stageKey]*stage{}
	m.newStage(q, stageKey{}, nil)
}

// stageFor returns the queue's stage for key, creating it if necessary.
func (m *Machine) stageFor(q *queue, key stageKey, require []Label) *stage {
	if key == (stageKey{}) {
		return q.stages[0]
	}
	if s := q.stageOf[key]; s != nil {
		return s
	}
	return m.newStage(q, key, require)
}

// leaveStage counts the removal of a class, and drops the stage if it has no more classes. The default stage is never dropped.
func (m *Machine) leaveStage(q *queue, s *stage) {
	if s.classes--; s.classes > 0 || s.key == (stageKey{}) {
		return
	}
	delete(q.stageOf, s.key)
	q.stages = slices.DeleteFunc(q.stages, func(o *stage) bool { return o == s })
	m.stages.all[s.number] = nil
	m.stages.free = append(m.stages.free, s.number)
}

// arrange inserts, moves or removes a class in the stage's heaps.
func (s *stage) arrange(t *tree, class uint32, open bool) {
	n := t.at(class)
	h := &s.heaps[b2i(n.suspect)][n.priority]
	t.arrange(h, class, open)
	if len(*h) > 0 {
		s.nonEmpty[b2i(n.suspect)] |= 1 << n.priority
	} else {
		s.nonEmpty[b2i(n.suspect)] &^= 1 << n.priority
	}
}

// mayTake reports whether a session may lease the tasks of a stage. A reservation for a session that has ended or is draining is ignored.
func (m *Machine) mayTake(s *session, st *stage) bool {
	if st.key.session != 0 && st.key.session != s.id {
		if o, open := m.sessions.get(st.key.session); open && (!o.draining || m.level < levelStickyRelease) {
			return false
		}
	}
	return s.satisfies(st.require)
}
