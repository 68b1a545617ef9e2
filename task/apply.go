package task

// Apply applies a log entry with the given Raft term. If want is true, it returns the results of
// the entry's commands in order.
//
// The new state depends only on the old state, the term and the entry, whose header supplies the
// time and the random seed. Members that apply the same log therefore have the same state. A
// refused command is not an error: its Result has the Code.
//
// It returns an error, and changes nothing, if the entry cannot be decoded, requires a newer
// version (ErrNewerLevel), or belongs to another timeline (ErrRestored, ErrMissedRestore).
func (m *Machine) Apply(term uint64, entry []byte, want bool) ([]Result, Effects, error) {
	return m.ApplyIntercepted(term, entry, want, nil)
}

// ApplyIntercepted is Apply with each command passed through intercept, unless that is nil.
func (m *Machine) ApplyIntercepted(
	term uint64, entry []byte, want bool, intercept Interceptor,
) ([]Result, Effects, error) {
	// Everything that can fail comes before the first change to the state.
	m.spare.reset()
	header, commands, err := readEntry(entry, &m.spare)
	if err != nil {
		return nil, Effects{}, err
	}
	if err := m.checkTimeline(header); err != nil {
		return nil, Effects{}, err
	}
	if err := m.admit(commands); err != nil {
		return nil, Effects{}, err
	}

	m.beginLogEntry(term, header, want)
	results := m.executeAll(commands, intercept)
	m.endLogEntry()
	return results, m.effects, nil
}

// beginLogEntry advances the state time, resets the working state, and lets each kind of record
// handle the deadlines that have passed.
func (m *Machine) beginLogEntry(term uint64, header Header, wantResults bool) {
	if !m.RewindingTime() {
		// A new leader's clock may be behind the old leader's. The state time must not go back.
		m.now = max(m.now, header.Time)
		m.jump = max(m.jump, min(header.Jump, m.now))
	}

	m.seed = header.Seed
	m.term = term
	m.wantResults = wantResults
	m.effects = Effects{}
	m.detail = DetailFull
	clear(m.quotas.detail)

	for i := range recordKinds {
		if expire := recordKinds[i].expire; expire != nil {
			expire(m)
		}
	}
}

// executeAll applies the commands of an entry in order, and returns their results if the caller
// wants them.
func (m *Machine) executeAll(commands []Command, intercept Interceptor) []Result {
	var results []Result
	if m.wantResults {
		results = make([]Result, 0, len(commands))
	}

	var group auditGroup
	for i, command := range commands {
		m.position = i + 1
		m.lastChanged = 0

		var result Result
		if intercept == nil {
			result = m.execute(command)
		} else {
			result = intercept(m.position, command, m.execute)
		}
		isLast := i == len(commands)-1
		group.observe(m, command, &result, isLast)

		// This work creates and removes records, so it waits until no transition is in progress.
		if !m.RewindingTime() {
			m.stepCallbacks(m.bounds.callbacks)
			m.stepRoomWaiters(m.bounds.callbacks)
			m.evictExcess()
		}
		if m.wantResults {
			results = append(results, result)
		}
	}
	return results
}

// endLogEntry does the bookkeeping that is needed once per entry, and not once per command.
func (m *Machine) endLogEntry() {
	m.position = 0
	m.lastChanged = 0
	m.endTimeRewind()
	m.endAnnounced()
	m.hashAhead()
	m.settleMeter()
}

// execute applies one command, with a full budget of transitions and bytes.
func (m *Machine) execute(command Command) Result {
	if m.RewindingTime() && !allowedWhileRewinding(command) {
		return Result{Code: TimeRewinding}
	}
	m.budget = m.bounds.transitions
	m.workBytes = 0
	return command.apply(m)
}

// each calls fn for every live task in ids, and returns one item per ID. gone is the state to
// report for a task that fn removes from memory.
func (m *Machine) each(ids []ID, gone State, fn func(slot, *record) Code) Result {
	items := make([]Item, len(ids))
	for i, id := range ids {
		items[i].ID = id
		slot := m.index.get(id)
		if slot == 0 {
			items[i].Code = NotLive
			continue
		}
		items[i].Code = fn(slot, m.tasks.at(slot))

		// Look the task up again, because fn may have freed its slot.
		items[i].State = gone
		if slot := m.index.get(id); slot != 0 {
			items[i].State = m.tasks.at(slot).state
		}
	}
	return Result{Items: items}
}
