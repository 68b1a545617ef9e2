package task

// Usage describes how much of one cluster-wide limit is in use.
type Usage struct {
	Name      string // stable, in snake case: it is a metric label
	Used, Max uint64
	// Evicts is true if the oldest record is evicted at the limit, and false if new records are refused.
	Evicts bool
	// Oldest is the time of the record that would be evicted next; 0 if there is none.
	Oldest Time
}

// Usage reports the cluster-wide limits that apply at the current feature level. It takes constant time.
func (m *Machine) Usage() []Usage {
	refuses := func(name string, used, limit int) Usage {
		return Usage{Name: name, Used: uint64(used), Max: uint64(limit)}
	}
	evicts := func(name string, used, limit int, oldest Time) Usage {
		return Usage{Name: name, Used: uint64(used), Max: uint64(limit), Evicts: true, Oldest: oldest}
	}
	var oldestRequest, oldestAudit Time
	if m.requests.entries.len() > 0 {
		oldestRequest = m.requests.entries.at(0).at
	}
	if len(m.audit.entries) > 0 {
		oldestAudit = m.audit.entries[0].at
	}
	all := []Usage{
		refuses("queues", len(m.queueNames), m.bounds.queues),
		refuses("queues_created", len(m.queues)-1, maxQueueNumbers),
		refuses("schedules", len(m.schedules.byName), MaxSchedules),
		refuses("schedule_bytes", m.schedules.bytes, MaxScheduleBytes),
		refuses("operations", m.operations.unfinished, MaxOperations),
		refuses("documents", len(m.documents.byKey), m.bounds.documents),
		refuses("document_bytes", m.documents.bytes, m.bounds.documentBytes),
		evicts("request_ids", m.requests.entries.len(), m.requests.limit, oldestRequest),
		evicts("audit_records", len(m.audit.entries), m.bounds.audits, oldestAudit),
		evicts("audit_bytes", m.audit.bytes, m.bounds.auditBytes, oldestAudit),
	}
	if m.level < LevelEviction {
		return append(all,
			refuses("producers", len(m.producers), maxProducers),
			refuses("workflows", len(m.workflows.byID), maxWorkflows),
			refuses("batches", len(m.batches.byID), maxBatches),
			refuses("callback_bytes", m.batches.bytes, maxCallbackBytes))
	}
	workflows, batches := &m.workflows.finished, &m.batches.finished
	return append(all,
		evicts("producers", len(m.producers), m.bounds.producers, m.producersByUse.oldest().since),
		evicts("finished_workflows", len(workflows.heap), m.bounds.finished, workflows.oldest().since),
		evicts("finished_workflow_bytes", workflows.bytes, m.bounds.finishedBytes, workflows.oldest().since),
		evicts("finished_batches", len(batches.heap), m.bounds.finished, batches.oldest().since),
		evicts("finished_batch_bytes", batches.bytes, m.bounds.finishedBytes, batches.oldest().since))
}
