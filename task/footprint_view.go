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
	if s := v.m.index.Get(id); s != 0 {
		return len(v.m.journalOf(v.m.tasks.At(s)))
	}
	return 0
}

// NewTaskFootprint is reserved for a new task in addition to its encoded size. It covers a task
// with a fair key of its own.
const NewTaskFootprint = 1024

func (b *queueBytes) of(queue uint32) int {
	page := int(queue / queuesPerPage)
	if page >= len(*b) || (*b)[page] == nil {
		return 0
	}
	return (*b)[page][queue%queuesPerPage]
}

// CanEvict reports whether the command would evict anything if it were applied at the given time.
func (v View) CanEvict(c *EvictFinished, now Time) bool {
	return v.m.nextEviction(c, max(now, v.m.now)) != nil
}

// ProducerBytes estimates the memory of the producers, which is part of Footprint.Finished.
func (v View) ProducerBytes() uint64 { return uint64(v.m.producersByUse.bytes) }

// GroupBytes estimates the memory of workflow and batch records, without their tasks. EvictFinished
// can free the memory of the finished records.
func (v View) GroupBytes() (live, finished int) {
	groups := v.m.workflows.footprint()
	groups.add(v.m.batches.footprint())
	return int(groups.Groups), int(groups.Finished)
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
	m := v.m
	var oldestRequest Time
	if m.requests.entries.Len() > 0 {
		oldestRequest = m.requests.entries.At(0).at
	}

	usage := []Usage{
		refusingLimit("queues", len(m.queueNames), m.bounds.queues),
		refusingLimit("queues_created", len(m.queues)-1, maxQueueNumbers),
	}
	usage = append(usage, m.schedules.usage()...)
	usage = append(usage, m.operations.usage())
	usage = append(usage, m.documents.usage(m)...)
	usage = append(usage, evictingLimit("request_ids", m.requests.entries.Len(), m.requests.limit, oldestRequest))
	usage = append(usage, m.audit.usage(m)...)
	usage = append(usage, evictingLimit("producers", len(m.producers), m.bounds.producers, m.producersByUse.oldest().since))
	usage = append(usage, m.workflows.usage(m)...)
	return append(usage, m.batches.usage(m)...)
}

// refusingLimit describes a limit at which further records are refused.
func refusingLimit(name string, used, limit int) Usage {
	return Usage{Name: name, Used: uint64(used), Max: uint64(limit)}
}

// evictingLimit describes a limit at which the oldest record is evicted.
func evictingLimit(name string, used, limit int, oldest Time) Usage {
	return Usage{Name: name, Used: uint64(used), Max: uint64(limit), Evicts: true, Oldest: oldest}
}
