package task

// quotaStates are the states that count toward a queue's quota. Dead letters are excluded, because they remain until an operator acts and
// would block new tasks until then.
var quotaStates = states(Scheduled, Blocked, Pending, Running)

func countsForQuota(s State) bool { return quotaStates&(1<<s) != 0 }

// countBytes updates the queue's payload bytes for a task's transition.
//
// Invariant: q.bytes is the total payload size of the queue's tasks in quotaStates. It is derived from the tasks and is not stored in the
// state file.
func (q *queue) countBytes(r *record, from, to State) {
	switch before, now := countsForQuota(from), countsForQuota(to); {
	case before == now:
	case now:
		q.bytes += uint64(r.payloadLen)
	default:
		q.bytes -= uint64(r.payloadLen)
	}
}

// quotaTasks returns how many tasks count toward the quota.
func (q *queue) quotaTasks() uint64 {
	return q.live[Scheduled] + q.live[Blocked] + q.live[Pending] + q.live[Running]
}

// admits reports whether a new task fits in the quota once replaced, which may be nil, is removed.
func (q *queue) admits(payload int, replaced *record) bool {
	s := &q.settings
	if s.MaxTasks == 0 && s.MaxBytes == 0 {
		return true
	}
	tasks, bytes := q.quotaTasks()+1, q.bytes+uint64(payload)
	if replaced != nil {
		tasks--
		bytes -= uint64(replaced.payloadLen)
	}
	return (s.MaxTasks == 0 || tasks <= s.MaxTasks) && (s.MaxBytes == 0 || bytes <= s.MaxBytes)
}

// admitsMore reports whether a new task fits in the quota once l is added.
func (q *queue) admitsMore(l quotaUsage, payload int) bool {
	s := &q.settings
	return (s.MaxTasks == 0 || q.quotaTasks()+l.tasks+1 <= s.MaxTasks) && (s.MaxBytes == 0 || q.bytes+l.bytes+uint64(payload) <= s.MaxBytes)
}

// admitsAfter reports whether a new task fits in the quota once gone is removed.
func (q *queue) admitsAfter(gone quotaUsage, payload int) bool {
	s := &q.settings
	return (s.MaxTasks == 0 || q.quotaTasks()-gone.tasks < s.MaxTasks) && (s.MaxBytes == 0 || q.bytes-gone.bytes+uint64(payload) <= s.MaxBytes)
}

// admitsPayload reports whether the quota allows replacing r's payload with one of the given size. A payload that is no larger is always
// allowed.
func (q *queue) admitsPayload(r *record, payload int) bool {
	limit := q.settings.MaxBytes
	return limit == 0 || payload <= int(r.payloadLen) || q.bytes-uint64(r.payloadLen)+uint64(payload) <= limit
}
