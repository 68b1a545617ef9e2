package task

// Apply applies a log entry with the given Raft term. If want is true, it returns the results of the entry's commands in order.
//
// It returns an error, and changes nothing, if the entry cannot be decoded, requires a newer version (ErrNewerLevel), or belongs to another
// timeline (ErrRestored, ErrMissedRestore).
func (m *Machine) Apply(term uint64, entry []byte, want bool) ([]Result, Effects, error) {
	return m.ApplyIntercepted(term, entry, want, nil)
}

// ApplyIntercepted is Apply with each command passed through intercept, unless that is nil.
func (m *Machine) ApplyIntercepted(term uint64, entry []byte, want bool, intercept Interceptor) ([]Result, Effects, error) {
	m.spare.reset()
	h, cs, err := readEntry(entry, &m.spare)
	if err != nil {
		return nil, Effects{}, err
	}
	if err := m.checkTimeline(h); err != nil {
		return nil, Effects{}, err
	}
	if err := m.admit(cs); err != nil {
		return nil, Effects{}, err
	}
	if !m.RewindingTime() {
		m.now = max(m.now, h.Time)
		m.jump = max(m.jump, min(h.Jump, m.now))
	}
	m.seed, m.term, m.wantResults = h.Seed, term, want
	m.effects = Effects{}
	m.detail = DetailFull
	clear(m.quotas.detail)
	for i := range recordKinds {
		if expire := recordKinds[i].expire; expire != nil {
			expire(m)
		}
	}
	var results []Result
	if want {
		results = make([]Result, 0, len(cs))
	}
	var group auditGroup
	for i, c := range cs {
		m.position, m.lastChanged = i+1, 0
		var r Result
		if intercept == nil {
			r = m.execute(c)
		} else {
			r = intercept(m.position, c, m.execute)
		}
		group.observe(m, c, &r, i == len(cs)-1)
		if !m.RewindingTime() {
			m.stepCallbacks(m.bounds.callbacks)
			m.stepRoomWaiters(m.bounds.callbacks)
			m.evictExcess()
		}
		if want {
			results = append(results, r)
		}
	}
	m.position, m.lastChanged = 0, 0
	m.endTimeRewind()
	m.endAnnounced()
	m.hashAhead()
	m.settleMeter()
	return results, m.effects, nil
}

func (m *Machine) execute(c Command) Result {
	if m.RewindingTime() && !allowedWhileRewinding(c) {
		return Result{Code: TimeRewinding}
	}
	m.budget, m.workBytes = m.bounds.transitions, 0
	return c.apply(m)
}

// each calls fn for every live task in ids, and returns one item per ID. gone is the state to report for a task that fn removes from
// memory.
func (m *Machine) each(ids []ID, gone State, fn func(slot, *record) Code) Result {
	items := make([]Item, len(ids))
	for i, id := range ids {
		items[i].ID = id
		s := m.index.get(id)
		if s == 0 {
			items[i].Code = NotLive
			continue
		}
		items[i].Code = fn(s, m.tasks.at(s))
		items[i].State = gone
		if s := m.index.get(id); s != 0 {
			items[i].State = m.tasks.at(s).state
		}
	}
	return Result{Items: items}
}
