package task

// This file applies the Raft log to the machine. A log entry has a header and a list of commands
// (entry.go), and is applied in four phases:
//
//  1. The entry is decoded and checked. Only this phase can fail, so an error leaves the state as
//     it was.
//  2. beginLogEntry advances the state time, the machine's only clock, to the time in the header.
//  3. executeAll applies the commands in order. Each sees the changes of those before it.
//  4. endLogEntry updates what is derived from those changes, such as hashes and the use of quotas.
//
// The machine performs no I/O. What its owner must do next, such as telling a worker that a lease
// was revoked, is collected in Effects and returned.
//
// A rewind sets the state time back after a clock was wrong, and corrects the stored times over
// several entries (time_rewind.go). Until it ends, those times are inconsistent, so the state time
// does not advance and most commands are refused.

// Apply applies a log entry with the given Raft term. If wantResults is true, it returns the
// results of the entry's commands in order.
//
// The new state depends only on the old state, the term and the entry, whose header supplies the
// time and the random seed. Members that apply the same log therefore have the same state. A
// refused command is not an error: its Result has the Code.
//
// It returns an error, and changes nothing, if the entry cannot be decoded, requires a newer
// version (ErrNewerLevel), or belongs to another timeline (ErrRestored, ErrMissedRestore). Each
// restore from a backup begins a new Timeline.
func (m *Machine) Apply(term uint64, entry []byte, wantResults bool) ([]Result, Effects, error) {
	return m.ApplyIntercepted(term, entry, wantResults, nil)
}

// ApplyIntercepted is Apply with each command passed through intercept, unless that is nil. Offline
// recovery uses it to skip or replace a command.
func (m *Machine) ApplyIntercepted(
	term uint64, entry []byte, wantResults bool, intercept Interceptor,
) ([]Result, Effects, error) {
	m.spare.reset() // decode into the memory of the previous entry
	header, commands, err := readEntry(entry, &m.spare)
	if err != nil {
		return nil, Effects{}, err
	}
	if err := m.checkTimeline(header); err != nil {
		return nil, Effects{}, err
	}
	if err := m.admitLevels(commands); err != nil {
		return nil, Effects{}, err
	}

	m.beginLogEntry(term, header, wantResults)
	results := m.executeAll(commands, intercept)
	m.endLogEntry()
	return results, m.effects, nil
}

// beginLogEntry advances the state time, resets the working state, and handles the deadlines that
// do not wait for a Tick, such as the ends of holds.
func (m *Machine) beginLogEntry(term uint64, header Header, wantResults bool) {
	if !m.isRewinding() {
		// A new leader's clock may be behind the old leader's. The state time must not go back.
		m.now = max(m.now, header.Time)
		m.jump = max(m.jump, min(header.Jump, m.now))
	}

	m.seed = header.Seed
	m.term = term
	m.wantResults = wantResults
	m.effects = Effects{}

	// A limit on the detail of stored errors lasts only for the entry that sets it.
	m.detail = DetailFull
	m.quotas.forgetDetails()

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

	var group auditGroup // consecutive commands can share one audit record
	for i, command := range commands {
		// If the command panics, Applying reports these.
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

		// Do the work that the command has made due: enqueue the callbacks of batches, admit the
		// failure tasks that waited for room in a queue, and evict finished workflows and batches.
		// It creates and removes records, so it waits until no transition is in progress.
		if !m.isRewinding() {
			m.batches.stepCallbacks(m, m.bounds.callbacks)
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
	m.endTimeRewind()    // if this entry had the rewind's last step
	m.endAnnouncements() // report the queues whose tasks can start
	m.hashAhead()        // bound the work that is left for Hash
	m.meter.settle(m)    // charge the changed records to their quotas
}

// execute applies one command, with a full budget of transitions and bytes. Apply blocks all other
// commands and queries, so open-ended work, such as firing timers, stops when the budget is used up
// and continues in a later command.
func (m *Machine) execute(command Command) Result {
	if m.isRewinding() && !allowedWhileRewinding(command) {
		return Result{Code: TimeRewinding}
	}
	m.budget = m.bounds.transitions
	m.workBytes = 0
	return command.apply(m)
}

// applyToTasks applies a command that acts on a list of tasks, such as Cancel or Retry. It calls fn
// for every live task in ids, and returns one item per ID, with the code from fn and the task's new
// state. gone is the state to report for a task that fn removes from memory.
func (m *Machine) applyToTasks(ids []ID, gone State, fn func(slot, *record) Code) Result {
	items := make([]Item, len(ids))
	for i, id := range ids {
		items[i].ID = id
		slot := m.index.Get(id)
		if slot == 0 {
			items[i].Code = NotLive
			continue
		}
		items[i].Code = fn(slot, m.tasks.At(slot))

		// Look the task up again, because fn may have freed its slot.
		items[i].State = gone
		if slot := m.index.Get(id); slot != 0 {
			items[i].State = m.tasks.At(slot).state
		}
	}
	return Result{Items: items}
}
