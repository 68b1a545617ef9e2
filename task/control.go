package task

// Holds and key limits are the controls of a queue. This file accounts for their memory, which counts toward the Footprint and
// the quotas. A queue with controls is not idle, but the sizes never affect Apply.

// Heap bytes per control, without its strings and its fair key.
const (
	holdFootprint      = 240
	keyLimitsFootprint = 48
)

func (h *ActiveHold) footprint() int {
	n := holdFootprint + len(h.Target.Name) + len(h.Reason) + len(h.SetBy)
	if h.Target.Scope == HoldKey {
		n += fairKeyFootprint + len(h.Target.Name)
	}
	return n
}

func limitedKeyFootprint(key string) int { return fairKeyFootprint + keyLimitsFootprint + len(key) }

// countControl adds to the memory of the queue's controls. The queue may be idle once they are gone.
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

func (c *HoldTasks) growth(m *Machine) (queue string, bytes int) {
	if q := m.queueNames[c.Queue]; q == nil || q.holds.get(c.Target) == nil {
		h := c.hold(m.now)
		bytes = h.footprint()
	}
	return c.Queue, bytes
}

func (c *SetKeyLimits) growth(m *Machine) (queue string, bytes int) {
	q := m.queueNames[c.Queue]
	for i := range c.Keys {
		if k := &c.Keys[i]; k.apply(KeyLimits{}) != (KeyLimits{}) && (q == nil || q.limitedKeys.get(k.Key) == nil) {
			bytes += limitedKeyFootprint(k.Key)
		}
	}
	return c.Queue, bytes
}

func (w *needWalk) controls(c control, kind NeedKind) {
	queue, bytes := c.growth(w.m)
	d := w.ofQueue(queue)
	d.Kind, d.Adds.MemoryBytes = kind, uint64(bytes)
	w.yield(d)
}

// AdmitsControls reports whether a team may propose a HoldTasks or SetKeyLimits, given a limit on Footprint.Controls. A command that only
// changes or removes controls is always admitted. Holds are needed in an incident, so key limits cannot use up their room: they may exceed
// the limit by a quarter, and the one hold on a whole queue is always admitted.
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
	if _, grows := creator.growth(m); grows == 0 || uint64(m.controlBytes) < limit {
		return true
	}
	held := 0
	for q := range m.allQueues() {
		if q.controlBytes > 0 && team.Covers(q.name) {
			held += q.controlBytes
		}
	}
	return team != "" && MayTake(held, m.controlBytes, int(limit))
}
