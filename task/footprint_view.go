package task

// MemoryFootprint returns the estimate in constant time.
func (v View) MemoryFootprint() Footprint {
	var f Footprint
	for i := range recordKinds {
		if footprint := recordKinds[i].footprint; footprint != nil {
			f.add(footprint(v.m))
		}
	}
	return f
}

// LargestQueue returns the queue whose live tasks, including dead letters, need the most memory,
// and an estimate of that memory with their keys, but without their dependencies. The name is empty
// if there are no live tasks.
func (v View) LargestQueue() (name string, bytes uint64) {
	for q := range v.m.allQueues() {
		n := (q.quotaTasks()+q.live[DeadLetter])*taskFootprint + uint64(v.m.tasks.cold.byQueue.of(q.number)+v.m.tasks.shared.of(q.number))
		if n > bytes {
			name = q.name
			bytes = n
		}
	}
	return name, bytes
}

// JournalFootprint returns the memory of a live task's journal.
func (v View) JournalFootprint(id ID) int {
	if s := v.m.index.get(id); s != 0 {
		return len(v.m.journalOf(v.m.tasks.at(s)))
	}
	return 0
}

// NewTaskFootprint is reserved for a new task in addition to its encoded size. It covers a task
// with a fair key of its own.
const NewTaskFootprint = 1024

// TickFootprint estimates the memory that one tick of a schedule allocates, including payloads. It
// returns 0 for an unknown schedule.
func (v View) TickFootprint(schedule string) uint64 {
	s := v.m.schedules.byName[schedule]
	if s == nil {
		return 0
	}
	return uint64(len(s.template) + max(s.groupSize, 1)*NewTaskFootprint)
}

func (b *queueBytes) of(queue uint32) int {
	if int(queue) >= len(*b) {
		return 0
	}
	return (*b)[queue]
}

// CanEvict reports whether the command would evict anything if it were applied at the given time.
func (v View) CanEvict(c *EvictFinished, now Time) bool {
	return v.m.nextEviction(c, max(now, v.m.now)) != nil
}

// GroupBytes estimates the memory of workflow and batch records, without their tasks. EvictFinished
// can free the memory of the finished records.
func (v View) GroupBytes() (live, finished int) {
	finished = v.m.workflows.finished.bytes + v.m.batches.finished.bytes
	return v.m.workflows.size + v.m.batches.size - finished, finished
}

// Usage describes how much of one cluster-wide limit is in use.
type Usage struct {
	Name      string // stable and in snake case, because it is used as a metric label
	Used, Max uint64
	// Evicts is true if the oldest record is evicted at the limit, and false if new records are
	// refused.
	Evicts bool
	// Oldest is the time of the record that would be evicted next; 0 if there is none.
	Oldest Time
}

// Usage reports the cluster-wide limits. It takes constant time.
func (v View) Usage() []Usage {
	refuses := func(name string, used, limit int) Usage {
		return Usage{Name: name, Used: uint64(used), Max: uint64(limit)}
	}
	evicts := func(name string, used, limit int, oldest Time) Usage {
		return Usage{Name: name, Used: uint64(used), Max: uint64(limit), Evicts: true, Oldest: oldest}
	}

	var oldestRequest, oldestAudit Time
	if v.m.requests.entries.len() > 0 {
		oldestRequest = v.m.requests.entries.at(0).at
	}
	if len(v.m.audit.entries) > 0 {
		oldestAudit = v.m.audit.entries[0].at
	}

	workflows := &v.m.workflows.finished
	batches := &v.m.batches.finished
	oldestWorkflow := workflows.oldest().since
	oldestBatch := batches.oldest().since
	return []Usage{
		refuses("queues", len(v.m.queueNames), v.m.bounds.queues),
		refuses("queues_created", len(v.m.queues)-1, maxQueueNumbers),
		refuses("schedules", len(v.m.schedules.byName), MaxSchedules),
		refuses("schedule_bytes", v.m.schedules.bytes, MaxScheduleBytes),
		refuses("operations", v.m.operations.unfinished, MaxOperations),
		refuses("documents", len(v.m.documents.byKey), v.m.bounds.documents),
		refuses("document_bytes", v.m.documents.bytes, v.m.bounds.documentBytes),
		evicts("request_ids", v.m.requests.entries.len(), v.m.requests.limit, oldestRequest),
		evicts("audit_records", len(v.m.audit.entries), v.m.bounds.audits, oldestAudit),
		evicts("audit_bytes", v.m.audit.bytes, v.m.bounds.auditBytes, oldestAudit),
		evicts("producers", len(v.m.producers), v.m.bounds.producers, v.m.producersByUse.oldest().since),
		evicts("finished_workflows", len(workflows.heap), v.m.bounds.finished, oldestWorkflow),
		evicts("finished_workflow_bytes", workflows.bytes, v.m.bounds.finishedBytes, oldestWorkflow),
		evicts("finished_batches", len(batches.heap), v.m.bounds.finished, oldestBatch),
		evicts("finished_batch_bytes", batches.bytes, v.m.bounds.finishedBytes, oldestBatch),
	}
}
