package task

// Work on many tasks is bounded by bytes as well as by count, because one task can carry several
// MiB. Each bound ends the work once it is reached, so the last task may exceed it and progress is
// always possible.
const (
	// WorkBytes bounds the data that one Tick or one step of a bulk operation writes or deletes.
	WorkBytes = 8 << 20
	// LeaseBytes bounds the tasks of one Lease.
	LeaseBytes = 2 << 20
	// ReadBytes bounds the tasks that one read of the history copies.
	ReadBytes = 1 << 20
)

// InlinePayload is the size in bytes of the largest payload that the state file stores, and so
// rewrites, with its task's record.
const InlinePayload = 4 << 10

// transitionBytes returns how much data a checkpoint writes or deletes because a task enters the
// state to. It is the same on every member.
func (m *Machine) transitionBytes(r *record, to State) int {
	payload := int(r.payloadLen)
	if payload > InlinePayload && r.state != None && to != None && !to.Finished() {
		payload = 0
	}
	return payload + len(m.coldBytes(r))
}

// chargeBytes counts a transition, and uses up the command's budget once its transitions reach
// WorkBytes.
func (m *Machine) chargeBytes(r *record, to State) {
	m.workBytes += m.transitionBytes(r, to)
	if !m.mayWork(0) {
		m.budget = min(m.budget, 0)
	}
}

// mayWork reports whether the command is still below WorkBytes after the planned bytes.
func (m *Machine) mayWork(planned int) bool {
	return m.workBytes+planned < WorkBytes || m.level < levelByteBudgets
}

// leaseBytes returns an upper bound on what a worker receives with a task, apart from fields of a
// fixed size. It does not depend on which values are in memory, so it is the same on every member.
func (m *Machine) leaseBytes(r *record) int {
	n := int(r.payloadLen) + len(m.coldBytes(r))
	if r.flags&flagJournal != 0 {
		n += min(m.journalOf(r).summary().Bytes, JournalPageBytes)
	}
	if r.flags&flagParents != 0 {
		results := 0
		for _, e := range m.coldOf(r).parents {
			results += int(m.parents.byID[e.Parent].length)
			n += parentOverhead
		}
		n += min(results, MaxParentResults)
	}
	return n
}

// parentOverhead is an upper bound on the size of a parent's outcome in a lease, without its result.
const parentOverhead = 192

// Size approximates the bytes of a task's variable fields, including a payload that is on disk. Of
// the journal, it counts only the part that a task from the history holds.
func (t *Task) Size() int {
	n := int(t.PayloadLen) + len(t.Result) + len(t.ResultTypes) + len(t.journal) + len(t.Progress.Message) + t.Failure.Size()
	for i := range t.Errors {
		n += len(t.Errors[i].Message) + len(t.Errors[i].Detail) + len(t.Errors[i].Step)
	}
	for _, l := range t.Labels {
		n += len(l.Key) + len(l.Value)
	}
	return n
}

// SizeOfAll returns the sum of the tasks' sizes.
func SizeOfAll(tasks []Task) (n int) {
	for i := range tasks {
		n += tasks[i].Size()
	}
	return n
}

// Size approximates the bytes of the payload, journal, labels and parent results that a worker
// receives.
func (l *Leased) Size() int {
	n := len(l.Payload) + l.Unread + 8*len(l.Backoff.Delays) + l.Failure.Size()
	if l.Journal != nil {
		n += l.Journal.Size()
	}
	for i := range l.Parents {
		n += len(l.Parents[i].Result) + len(l.Parents[i].Ref) + 32
	}
	for _, label := range l.Labels {
		n += len(label.Key) + len(label.Value)
	}
	return n
}
