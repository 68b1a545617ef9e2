package task

// Holds and key limits are the controls of a queue. This file accounts for their memory, which
// counts toward the Footprint and the quotas. A queue with controls is not idle, but the sizes
// never affect Apply.
//
// Invariant: queue.controlBytes is the sum of the footprints of the queue's controls, and
// Machine.controlBytes is the sum over all queues.

// Estimated heap bytes per control, without its strings and its fair key.
const (
	// holdFootprint covers the record, and its entries in holdTable and queue.holds.
	holdFootprint = 240
	// keyLimitsFootprint covers the KeyLimits, and the entry in queue.limitedKeys.
	keyLimitsFootprint = 48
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

// countControl adds to the memory of the queue's controls. The queue may be idle once they are
// gone.
func (q *queue) countControl(m *Machine, bytes int) {
	q.controlBytes += bytes
	m.controlBytes += bytes
	m.meter.noteItem(KindQueue, uint64(q.number))
	m.idle.add(q.number)
}

// dropControls removes the holds and key limits of a queue that is being deleted.
func (q *queue) dropControls(m *Machine) {
	for q.holds.len() > 0 {
		m.holds.end(m, q.holds.last())
	}
	for q.limitedKeys.len() > 0 {
		q.setOwnLimits(m, q.limitedKeys.last(), KeyLimits{})
	}
}

// control is a command that creates controls.
type control interface {
	// growth returns the command's queue, and the memory of the controls that it would create.
	growth(m *Machine) (queue string, bytes int)
}

func (c *HoldTasks) growth(m *Machine) (queueName string, bytes int) {
	queue := m.queueNames[c.Queue]
	exists := queue != nil && queue.holds.get(c.Target) != nil
	if exists {
		return c.Queue, 0
	}
	requested := c.hold(m.now)
	return c.Queue, requested.footprint()
}

func (c *SetKeyLimits) growth(m *Machine) (queueName string, bytes int) {
	queue := m.queueNames[c.Queue]
	for i := range c.Keys {
		change := &c.Keys[i]
		setsLimit := change.apply(KeyLimits{}) != KeyLimits{}
		exists := queue != nil && queue.limitedKeys.get(change.Key) != nil
		if setsLimit && !exists {
			bytes += limitedKeyFootprint(change.Key)
		}
	}
	return c.Queue, bytes
}

// controls yields the memory that a command would add to the quotas of its queue.
func (w *needWalk) controls(command control, kind NeedKind) {
	queue, bytes := command.growth(w.m)
	need := w.ofQueue(queue)
	need.Kind = kind
	need.Adds.MemoryBytes = uint64(bytes)
	w.yield(need)
}

// AdmitsControls reports whether a team may propose a HoldTasks or SetKeyLimits, given a limit on
// Footprint.Controls. A command that only changes or removes controls is always admitted. Holds are
// needed in an incident, so key limits cannot use up their room: they may exceed the limit by a
// quarter, and the one hold on a whole queue is always admitted.
func (m *Machine) AdmitsControls(c Command, team Team, limit uint64) bool {
	creator, ok := c.(control)
	if !ok {
		return true
	}
	if h, ok := c.(*HoldTasks); ok {
		if h.Target.Scope == HoldQueue {
			return true
		}
		limit += limit / 4
	}

	_, growth := creator.growth(m)
	if growth == 0 || uint64(m.controlBytes) < limit {
		return true
	}

	// Beyond the limit, a reserve is left for the teams that use little; see MayTake.
	if team == "" {
		return false
	}
	teamBytes := 0
	for queue := range m.allQueues() {
		if queue.controlBytes > 0 && team.Covers(queue.name) {
			teamBytes += queue.controlBytes
		}
	}
	return MayTake(teamBytes, m.controlBytes, int(limit))
}
