package task

// The settings MaxTasks and MaxBytes (queue_settings.go) limit a queue's live tasks and their payload
// bytes. This file counts what a queue uses, and decides whether it admits more. Here, "quota" means
// these two limits of one queue, not a Quota that spans queues (quota.go).

// quotaStates are the states that count toward a queue's quota. Dead letters are excluded, because
// they remain until an operator acts and would block new tasks until then.
var quotaStates = states(Scheduled, Blocked, Pending, Running)

func countsForQuota(state State) bool { return quotaStates&(1<<state) != 0 }

// countBytes updates the queue's payload bytes for a task's transition.
//
// Invariant: q.bytes is the total payload size of the queue's tasks in quotaStates. It is derived
// from the tasks and is not stored in the state file.
func (q *queue) countBytes(rec *record, from, to State) {
	countedBefore := countsForQuota(from)
	countsAfter := countsForQuota(to)
	switch {
	case countsAfter && !countedBefore:
		q.bytes += uint64(rec.payloadLen)
	case countedBefore && !countsAfter:
		q.bytes -= uint64(rec.payloadLen)
	}
}

// quotaTasks returns how many tasks count toward the quota.
func (q *queue) quotaTasks() uint64 {
	return q.live[Scheduled] + q.live[Blocked] + q.live[Pending] + q.live[Running]
}

// admits reports whether a new task with a payload of the given size fits in the quota. replaced is
// a task that the new one replaces, and whose part of the quota is therefore free, or nil.
func (q *queue) admits(payload int, replaced *record) bool {
	if q.settings.MaxTasks == 0 && q.settings.MaxBytes == 0 {
		return true
	}

	tasks := q.quotaTasks() + 1
	bytes := q.bytes + uint64(payload)
	if replaced != nil {
		tasks--
		bytes -= uint64(replaced.payloadLen)
	}
	return q.settings.allowsTasks(tasks) && q.settings.allowsBytes(bytes)
}

// admitsAfterAdding reports whether a new task fits in the quota once the given usage is added.
func (q *queue) admitsAfterAdding(added quotaUsage, payload int) bool {
	tasks := q.quotaTasks() + added.tasks + 1
	bytes := q.bytes + added.bytes + uint64(payload)
	return q.settings.allowsTasks(tasks) && q.settings.allowsBytes(bytes)
}

// admitsAfterFreeing reports whether a new task would fit in the quota if the given usage were freed.
func (q *queue) admitsAfterFreeing(gone quotaUsage, payload int) bool {
	remaining := q.quotaTasks() - gone.tasks
	hasPlace := q.settings.MaxTasks == 0 || remaining < q.settings.MaxTasks
	bytes := q.bytes - gone.bytes + uint64(payload)
	return hasPlace && q.settings.allowsBytes(bytes)
}

// admitsPayloadChange reports whether the quota allows replacing a task's payload with one of the
// given size. A payload that is no larger is always allowed.
func (q *queue) admitsPayloadChange(rec *record, payload int) bool {
	if payload <= int(rec.payloadLen) {
		return true
	}
	return q.settings.allowsBytes(q.bytes - uint64(rec.payloadLen) + uint64(payload))
}

// allowsTasks reports whether a number of tasks is within MaxTasks.
func (s *QueueSettings) allowsTasks(tasks uint64) bool {
	return s.MaxTasks == 0 || tasks <= s.MaxTasks
}

// allowsBytes reports whether a total size of payloads is within MaxBytes.
func (s *QueueSettings) allowsBytes(bytes uint64) bool {
	return s.MaxBytes == 0 || bytes <= s.MaxBytes
}
