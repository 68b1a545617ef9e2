package task

// A queue has two kinds of controls over its dispatch: holds (hold.go), which keep tasks from
// starting, and key limits (key_limit.go), which cap the concurrency or rate of one fair key, such
// as a customer. Each fair key can have both, even while it has no tasks, so the limits on tasks do
// not bound their memory.
//
// This file estimates that memory, called their footprint. Before the leader proposes a command
// that creates controls, it checks the growth against the queue's quotas (needWalk.chargeControl) and
// against a limit for the whole cluster (AdmitsControls).
//
// Circuit breakers (breaker.go) count as controls too. Failures create them, so they are never
// refused, but their memory counts against the admission of further tasks.
//
// A queue that has controls is not evicted as idle. Apply does not otherwise depend on their sizes,
// so the estimates may differ between versions.
//
// Invariant: queue.controlBytes is the sum of the footprints of the queue's controls, and
// Machine.controlBytes is the sum over all queues.

// Estimated heap bytes per control, without its strings and its fair key.
const (
	// holdFootprint covers the record, and its entries in holdTable and queue.holds.
	holdFootprint = 240
	// keyLimitsFootprint covers the KeyLimits, and the entry in queue.limitedKeys.
	keyLimitsFootprint = 48
	// breakerFootprint covers the record, and its entries in breakerTable and queue.breakers.
	breakerFootprint = 220
)

// footprint estimates the memory of a hold in bytes.
func (h *ActiveHold) footprint() int {
	size := holdFootprint + len(h.Target.Name) + len(h.Reason) + len(h.SetBy)
	if h.Target.Scope == HoldKey {
		// The hold keeps its fair key in memory, which has its own copy of the name.
		size += fairKeyFootprint + len(h.Target.Name)
	}
	return size
}

// limitedKeyFootprint estimates the memory of a fair key with its own limits, in bytes.
func limitedKeyFootprint(key string) int { return fairKeyFootprint + keyLimitsFootprint + len(key) }

// countControl adds bytes to the footprint of the queue's controls. For a removal, bytes is
// negative.
func (q *queue) countControl(m *Machine, bytes int) {
	q.controlBytes += bytes
	m.controlBytes += bytes
	m.meter.noteItem(KindQueue, uint64(q.number)) // update its quotas at the end of the entry
	m.idle.add(q.number)                          // it may be idle if this was its last control
}

// dropControls removes the holds and key limits of a queue that is being deleted.
func (q *queue) dropControls(m *Machine) {
	for q.holds.Len() > 0 {
		m.holds.end(m, q.holds.Last())
	}
	for q.limitedKeys.Len() > 0 {
		q.setOwnLimits(m, q.limitedKeys.Last(), KeyLimits{})
	}
}

// control is a command that creates controls.
type control interface {
	// growth returns the command's queue, and the memory of the controls that it would create.
	growth(m *Machine) (queue string, bytes int)
}

// growth implements control. Replacing a target's hold counts as no growth.
func (c *HoldTasks) growth(m *Machine) (queueName string, bytes int) {
	queue := m.queueNames[c.Queue]
	exists := queue != nil && queue.holds.Get(c.Target) != nil
	if exists {
		return c.Queue, 0
	}
	requested := c.hold(m.now)
	return c.Queue, requested.footprint()
}

// growth implements control. It counts the keys that get their first limit, and gives no credit for
// limits that the command removes.
func (c *SetKeyLimits) growth(m *Machine) (queueName string, bytes int) {
	queue := m.queueNames[c.Queue]
	for i := range c.Keys {
		change := &c.Keys[i]
		setsLimit := change.apply(KeyLimits{}) != KeyLimits{}
		exists := queue != nil && queue.limitedKeys.Get(change.Key) != nil
		if setsLimit && !exists {
			bytes += limitedKeyFootprint(change.Key)
		}
	}
	return c.Queue, bytes
}

// chargeControl yields the memory that a command would add to the quotas of its queue.
func (w *needWalk) chargeControl(command control, kind NeedKind) {
	queue, bytes := command.growth(w.m)
	need := w.needOfQueue(queue)
	need.Kind = kind
	need.Adds.MemoryBytes = uint64(bytes)
	w.yield(need)
}
