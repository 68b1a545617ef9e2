package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// node is a node in the tree of a queue's pending tasks. The tree has three levels below the
// queue's stages:
//   - A class holds the tasks of one stage with the same kind, priority and risk. Classes are in
//     the heaps of their stage.
//   - A share holds the tasks of one class with the same fair key.
//   - A lane is a list of the tasks of one share with the same singleton key, in ready order.
//
// A node is open if a task below it may be leased. Open nodes are in their parent's heap, in the
// order of tree.less. A lane whose singleton key is taken, a share whose fair key is throttled or
// held, and a class whose kind is held or paused are in no heap, so they add no cost to dispatch.
//
// Invariant: an open share or class has the order of its first child. A share has the load, reading
// and turn of its fair key, and a class those of its first child. These fields are undefined for a
// node without open children.
type node struct {
	reading reading
	turn    int64
	order   int64
	load    uint32
	parent  uint32 // 0 for a class
	place   uint32 // position in the parent's heap, from 1; 0 if the node is not open
	count   uint32 // tasks in a lane, or below the open children of a share or class
	key     uint32 // number of a class's stage, a share's fair key or a lane's singleton key
	index   uint32 // a class's kind, or the index in fairKey.shares or singleton.lanes

	head, tail uint32 // a lane's first and last slot; a class's queue and index in queue.classes
	children   *nodeChildren

	risk     risk
	priority uint8
	held     bool // a hold covers the kind of a class
	paused   bool // the kind of a class waits for the next probe of its breaker
}

// nodeChildren holds the children of a share or class.
type nodeChildren struct {
	heap  nodes  // open children
	n     int    // number of children, open or not
	only  uint32 // the single child, used until byKey is needed
	tasks uint32 // below a share, open or not; for a class, below the shares whose keys are not held
	byKey map[uint32]uint32
}

// tree holds the nodes of all queues.
type tree struct {
	container.Numbered[node]
	spare   []*nodeChildren
	classes map[classKey]uint32
	wide    map[*nodeChildren]struct{} // those that have had enough children to be worth shrinking
}

// maxSpareChildren is how many unused nodeChildren a compaction leaves for reuse.
const maxSpareChildren = 256

// classKey holds the attributes that the tasks of a class share.
type classKey struct {
	queue    uint32
	kind     uint32
	stage    uint32
	risk     risk
	priority uint8
}

func newTree() tree {
	return tree{
		Numbered: container.NewNumbered[node](),
		classes:  map[classKey]uint32{},
		wide:     map[*nodeChildren]struct{}{},
	}
}

// addParent adds a share or class.
func (t *tree) addParent(n node) uint32 {
	if last := len(t.spare) - 1; last >= 0 {
		n.children = t.spare[last]
		t.spare = t.spare[:last]
	} else {
		n.children = &nodeChildren{}
	}
	return t.Add(n)
}

func (t *tree) release(i uint32) {
	if k := t.At(i).children; k != nil {
		k.only = 0
		if _, isWide := t.wide[k]; isWide {
			delete(t.wide, k)
			*k = nodeChildren{}
		}
		clear(k.byKey)
		t.spare = append(t.spare, k)
	}
	t.Drop(i)
}

func (t *tree) shrink(s *container.Shrinker) {
	t.Shrink(s)
	container.ShrinkMap(s, &t.classes)
	container.ShrinkMap(s, &t.wide)
	if s.Spent() {
		return
	}

	if len(t.spare) > maxSpareChildren {
		t.spare = slices.Clone(t.spare[:maxSpareChildren])
	}
	for k := range t.wide {
		container.ShrinkMap(s, &k.byKey)
		container.ShrinkSlice(s, &k.heap)
	}
}

// child returns the child of parent with the given key, or 0.
func (t *tree) child(parent, key uint32) uint32 {
	k := t.At(parent).children
	if k.only != 0 {
		if t.At(k.only).key == key {
			return k.only
		}
		return 0
	}
	return k.byKey[key]
}

// addChild registers a child with its parent.
func (t *tree) addChild(parent, child uint32) {
	k := t.At(parent).children
	k.n++
	switch {
	case k.n == 1 && k.byKey == nil:
		k.only = child
		return
	case k.byKey == nil:
		k.byKey = map[uint32]uint32{}
	}
	if k.only != 0 {
		k.byKey[t.At(k.only).key] = k.only
		k.only = 0
	}
	k.byKey[t.At(child).key] = child
	if k.n == container.MinShrunk {
		t.wide[k] = struct{}{}
	}
}

// removeChild unregisters a child, which must not be open, and returns the number of remaining
// children.
func (t *tree) removeChild(parent, child uint32) int {
	k := t.At(parent).children
	k.n--
	if k.only == child {
		k.only = 0
	} else {
		delete(k.byKey, t.At(child).key)
	}
	return k.n
}

// first returns the lane that is served next below an open node.
func (t *tree) first(i uint32) uint32 {
	for t.At(i).children != nil {
		i = t.At(i).children.heap[0]
	}
	return i
}

// Less reports whether node a is served before node b. Loads and readings are 0 unless the queue
// shares time.
func (t *tree) Less(a, b uint32) bool {
	x := t.At(a)
	y := t.At(b)
	if x.load != y.load {
		return x.load < y.load
	}
	if x.reading != y.reading {
		return x.reading.since(y.reading) < 0
	}
	if x.turn != y.turn {
		return x.turn < y.turn
	}
	return leaseOrder(x.order) < leaseOrder(y.order)
}

// better returns the node that is served first. Either node may be 0, for none.
func (t *tree) better(a, b uint32) uint32 {
	if a == 0 || (b != 0 && t.Less(b, a)) {
		return b
	}
	return a
}

func (t *tree) SetPosition(i uint32, place int) { t.At(i).place = uint32(place) }

// nodes is a heap of open nodes.
type nodes = container.IndexedHeap[uint32, *tree]

// arrange inserts or repositions an open node in a heap, or removes a closed one.
func (t *tree) arrange(h *nodes, i uint32, open bool) {
	switch at := int(t.At(i).place) - 1; {
	case open && at < 0:
		h.Add(t, i)
	case open:
		h.Fix(t, at)
	case at >= 0:
		h.Remove(t, at)
	}
}

// removeFromList removes node i from a list in which each node's index field is its position.
func (t *tree) removeFromList(list *[]uint32, i uint32) {
	at := t.At(i).index
	last := len(*list) - 1
	moved := (*list)[last]
	(*list)[at] = moved
	t.At(moved).index = at
	*list = (*list)[:last]
}

// contribution returns how many of a node's tasks its parent counts: all if the node is open, and
// otherwise none.
func (t *tree) contribution(i uint32) uint32 {
	if n := t.At(i); n.place != 0 {
		return n.count
	}
	return 0
}

// countAppended adds a task that was appended to a nonempty lane to the counts of the lane's
// ancestors. No heap position changes.
func (t *tree) countAppended(i uint32, stages []*stage) {
	for {
		n := t.At(i)
		switch {
		case n.place == 0:
			return
		case n.parent == 0:
			stages[n.key].ready[n.risk]++
			return
		}
		i = n.parent
		t.At(i).count++
	}
}

// each calls fn for every child of a node, open or not, until it returns false.
func (t *tree) each(parent uint32, fn func(child uint32) bool) {
	k := t.At(parent).children
	if k.only != 0 {
		fn(k.only)
		return
	}
	for _, child := range k.byKey {
		if !fn(child) {
			return
		}
	}
}

// stage holds the open classes of a queue whose tasks have the same stageKey. A worker's
// eligibility is checked once for the whole stage.
type stage struct {
	number   uint32
	key      stageKey
	require  []Label
	heaps    [riskCount]*[priorities]nodes // by risk and priority; nil until a task has that risk
	nonEmpty [riskCount]uint16             // bit mask of the priorities that have an open class
	ready    [riskCount]uint64             // number of eligible tasks
	classes  int                           // number of classes, open or not
}

// stageKey holds the attributes that the tasks of a stage share.
type stageKey struct {
	requirement uint32 // interned number of the required labels, or 0
	begun       bool   // see begun_first.go
	session     uint64 // session for which the tasks are reserved, or 0
}

// stages holds all stages by number. Numbers are reused and differ between members.
type stages struct {
	all  []*stage // index 0 is unused
	free []uint32
}

// live returns the number of stages.
func (t *stages) live() int { return len(t.all) - 1 - len(t.free) }

// drop removes a stage, and frees its number.
func (t *stages) drop(s *stage) {
	t.all[s.number] = nil
	t.free = append(t.free, s.number)
}

// newStage adds a stage to a queue.
func (m *Machine) newStage(q *queue, key stageKey, require []Label) *stage {
	s := &stage{key: key, require: cloneLabels(require)}
	t := &m.stages
	if last := len(t.free) - 1; last >= 0 {
		s.number = t.free[last]
		t.free = t.free[:last]
		t.all[s.number] = s
	} else {
		s.number = uint32(len(t.all))
		t.all = append(t.all, s)
	}
	q.stages = append(q.stages, s)
	if key != (stageKey{}) {
		q.stageOf[key] = s
	}
	return s
}

// openStages creates a queue's default stage.
func (m *Machine) openStages(q *queue) {
	q.stageOf = map[stageKey]*stage{}
	m.newStage(q, stageKey{}, nil)
}

// stageFor returns the queue's stage for key, creating it if necessary.
func (m *Machine) stageFor(q *queue, key stageKey, require []Label) *stage {
	if key == (stageKey{}) {
		return q.stages[0]
	}
	if s := q.stageOf[key]; s != nil {
		return s
	}
	return m.newStage(q, key, require)
}

// leaveStage counts the removal of a class, and drops the stage if it has no more classes. The
// default stage is dropped only with its queue.
func (m *Machine) leaveStage(q *queue, s *stage) {
	s.classes--
	if s.classes > 0 || s.key == (stageKey{}) {
		return
	}
	delete(q.stageOf, s.key)
	q.stages = slices.DeleteFunc(q.stages, func(o *stage) bool { return o == s })
	m.stages.drop(s)
}

// arrange inserts, moves or removes a class in the stage's heaps.
func (s *stage) arrange(t *tree, class uint32, open bool) {
	n := t.At(class)
	if s.heaps[n.risk] == nil {
		s.heaps[n.risk] = new([priorities]nodes)
	}
	h := &s.heaps[n.risk][n.priority]
	t.arrange(h, class, open)
	if len(*h) > 0 {
		s.nonEmpty[n.risk] |= 1 << n.priority
	} else {
		s.nonEmpty[n.risk] &^= 1 << n.priority
	}
}

// mayTake reports whether a session may lease the tasks of a stage. A reservation for a session
// that has ended or is draining is ignored.
func (m *Machine) mayTake(s *session, st *stage) bool {
	if st.key.session != 0 && st.key.session != s.id {
		if o, open := m.sessions.get(st.key.session); open && (!o.draining || m.level < levelStickyRelease) {
			return false
		}
	}
	return s.satisfies(st.require)
}
