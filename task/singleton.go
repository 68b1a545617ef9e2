package task

import (
	"math"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
)

// singleton is the state of one singleton key in a queue. Only one task with the key runs at a time.
//
// An ordered task holds the key from its first lease until it ends, even while it backs off or is
// pending again. While the holder is pending, it has a lane of its own. If there is no holder and
// an ordered task is pending, the oldest pending task runs next, regardless of its kind or
// priority.
//
// Invariant: running is the number of leased tasks with the key. The singleton exists while it has
// a pending task, a running task or a holder.
type singleton struct {
	number  uint32
	at      queueKey
	lanes   []uint32
	running uint32
	holder  ID     // ordered task that has started and not ended, or 0
	ordered uint32 // pending ordered tasks, excluding the holder
	next    int64  // lowest readyOrder of the pending tasks, excluding the holder; valid if ordered > 0
}

// heldLane marks the key of a holder's lane.
const heldLane = 1 << 31

// queueKey is a user-defined key within a queue.
type queueKey struct {
	queue uint32
	key   string
}

// singletons holds the singleton keys of all queues.
type singletons struct {
	container.Numbered[*singleton]
	byKey map[queueKey]uint32
}

func newSingletons() singletons {
	return singletons{Numbered: container.NewNumbered[*singleton](), byKey: map[queueKey]uint32{}}
}

// of returns the singleton key of a lane, or nil.
func (t *singletons) of(lane *node) *singleton { return t.Get(lane.key &^ heldLane) }

// laneKey returns the key of the lane for r. g is nil if r has no singleton key.
func (g *singleton) laneKey(r *record) uint32 {
	switch {
	case g == nil:
		return 0
	case r.flags&flagHoldsSingleton != 0:
		return g.number | heldLane
	}
	return g.number
}

// admits reports whether the first task of a lane may be leased.
func (g *singleton) admits(lane *node) bool {
	switch {
	case g.running > 0:
		return false
	case g.holder != 0:
		return lane.key&heldLane != 0
	}
	return g.ordered == 0 || readyOrder(lane.order) == g.next
}

// singletonFor returns a queue's singleton key, creating it if necessary. It returns nil for the
// empty key.
func (m *Machine) singletonFor(q *queue, key string) *singleton {
	if key == "" {
		return nil
	}
	t := &m.singletons
	if n, ok := t.byKey[queueKey{q.number, key}]; ok {
		return t.Get(n)
	}
	g := &singleton{at: queueKey{q.number, strings.Clone(key)}}
	g.number = t.Add(g)
	t.byKey[g.at] = g.number
	return g
}

func (m *Machine) dropSingleton(g *singleton) {
	if g.running > 0 || len(g.lanes) > 0 || g.holder != 0 {
		return
	}
	t := &m.singletons
	delete(t.byKey, g.at)
	t.Drop(g.number)
}

// occupySingleton adds change, which is +1 or -1, to the key's running tasks, and opens or closes
// its lanes.
func (m *Machine) occupySingleton(g *singleton, change int) {
	taken := g.running > 0
	g.running = uint32(int(g.running) + change)
	if g.running > 0 == taken {
		m.dropSingleton(g)
		return
	}
	m.updateLanes(g)
	if taken && len(g.lanes) > 0 {
		m.announce(m.queues[g.at.queue])
	}
	m.dropSingleton(g)
}

// updateLanes opens or closes each lane of a key according to the key's state.
func (m *Machine) updateLanes(g *singleton) {
	for _, l := range g.lanes {
		m.updateNode(l, m.tree.contribution(l))
	}
}

// keepOrder updates which task of an ordered key is next, after r has entered (+1) or left (-1) one
// of the key's lanes.
func (m *Machine) keepOrder(g *singleton, r *record, change int) {
	if g == nil || (g.ordered == 0 && r.flags&flagOrdered == 0) {
		return
	}
	before := g.ordered > 0
	was := g.next
	if r.flags&flagHoldsSingleton == 0 && r.flags&flagOrdered != 0 {
		g.ordered = uint32(int(g.ordered) + change)
	}
	g.next = 0
	if g.ordered > 0 {
		g.next = math.MaxInt64
		for _, l := range g.lanes {
			if n := m.tree.At(l); n.key&heldLane == 0 {
				g.next = min(g.next, readyOrder(m.tasks.At(n.head).order))
			}
		}
	}
	if g.next != was || g.ordered > 0 != before {
		m.updateLanes(g)
	}
}

// releaseSingleton releases the singleton key of a task that ends or leaves its queue. It announces
// the queue if another task may now run, which is also possible when a pending task of an ordered
// key leaves its lane.
func (m *Machine) releaseSingleton(r *record, to State) {
	n, known := m.singletons.byKey[queueKey{m.tasks.shape(r).queue, m.keysOf(r).singleton}]
	if !known || to == Running || to == Pending {
		return
	}
	g := m.singletons.Get(n)
	free := r.state == Pending && (g.ordered > 0 || r.flags&flagOrdered != 0)
	if r.flags&flagHoldsSingleton != 0 && !waits(to) {
		r.flags &^= flagHoldsSingleton
		g.holder = 0
		free = true
		m.updateLanes(g)
	}
	if free && len(g.lanes) > 0 {
		m.announce(m.queueOf(r))
	}
	m.dropSingleton(g)
}
