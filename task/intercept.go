package task

// Interceptor controls how the command at a position of an entry, counted from 1, is applied. It
// may call execute with the command or a substitute, or skip the command. It is meant for offline
// recovery: a member that used an Interceptor would diverge from the others.
type Interceptor func(position int, c Command, execute func(Command) Result) Result

// Applying reports where Apply was when it panicked: the position of the command in its entry,
// counted from 1, and the last task that the command changed. Either is 0 if there is none.
func (m *Machine) Applying() (position int, lastChanged ID) { return m.position, m.lastChanged }

// predictIDs predicts how many IDs a command would assign, without executing it. exact reports that
// the prediction is certain and that omitting the command cannot trigger or suppress the creation
// of other tasks, such as batch callbacks.
func (m *Machine) predictIDs(c Command) (ids uint64, exact bool) {
	made := c.creates()
	p, ok := Inner(c).(predictable)
	return uint64(made.tasks + made.otherIDs), ok && p.isPredictable(m)
}

// predictable is a command for which predictIDs can be exact.
type predictable interface{ isPredictable(m *Machine) bool }

// alwaysAccepts reports whether a new task is accepted regardless of the other tasks.
func (m *Machine) alwaysAccepts(t *NewTask) bool {
	if t.UniqueKey != "" || t.Batch != 0 || len(t.DependsOn) > 0 || t.usesGraph() {
		return false
	}
	q := m.queueNames[t.Queue]
	return q != nil && q.mode != QueueDraining && q.settings.MaxTasks == 0 && q.settings.MaxBytes == 0
}

// isIndependent reports whether no other task, key, batch, workflow or schedule reacts to the end
// of a task.
func (m *Machine) isIndependent(id ID) bool {
	s := m.index.Get(id)
	return s == 0 || (m.blockedOn[id] == nil && m.tasks.At(s).flags&(flagHoldsUnique|flagFromSchedule|flagWorkflow|flagBatch|flagJoined) == 0)
}

// Skip consumes the IDs that a command would have assigned, so that later commands assign the same
// IDs as if it had been applied. It is meant for an Interceptor, and reports whether the prediction
// of those IDs is exact.
func (m *Machine) Skip(c Command) (exact bool) {
	ids, exact := m.predictIDs(c)
	m.nextID += ID(ids)
	m.lastSession += c.creates().sessions
	m.lastProducer += c.creates().producers
	return exact
}
