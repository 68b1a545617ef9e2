package task

import "github.com/rowlock/rowlock/task/internal/memory"

// Footprint estimates the heap that the state needs, in bytes. It is computed from counters, so it
// falls as soon as tasks finish and is about the same on every member. It never affects the result
// of Apply.
//
// It excludes memory that has a bound of its own: cached payloads and results, events, unwritten
// changes, documents and audit records.
type Footprint struct {
	Tasks      uint64 // live tasks, with their labels, errors, dispatch keys and dependencies
	UniqueKeys uint64 // including windows that outlive their tasks
	Groups     uint64 // live workflows and batches
	Schedules  uint64 // templates and history
	Queues     uint64 // without their fair weights
	Weights    uint64 // the fair weights of all queues
	Controls   uint64 // holds and key limits, with their fair keys
	Sessions   uint64 // worker sessions
	Finished   uint64 // request IDs, producers, and finished workflows and batches
}

// Total returns the sum of all parts.
func (f Footprint) Total() uint64 {
	return f.Tasks + f.UniqueKeys + f.Groups + f.Schedules + f.Queues + f.Weights + f.Controls + f.Sessions + f.Finished
}

func (f *Footprint) add(g Footprint) {
	f.Tasks += g.Tasks
	f.UniqueKeys += g.UniqueKeys
	f.Groups += g.Groups
	f.Schedules += g.Schedules
	f.Queues += g.Queues
	f.Weights += g.Weights
	f.Controls += g.Controls
	f.Sessions += g.Sessions
	f.Finished += g.Finished
}

// Heap bytes per item, including its share of maps and indexes. TestFootprintTracksHeap compares
// them with the real heap.
const (
	// taskFootprint includes the extra record and the timer that a task gets when it runs. They are
	// counted in advance because a lease cannot be refused.
	taskFootprint         = 168
	shapeFootprint        = 88
	kindFootprint         = 192
	cohortFootprint       = 80
	dispatchKeysFootprint = 168
	fairKeyFootprint      = 288
	singletonFootprint    = 176
	nodeFootprint         = 96
	stageFootprint        = 768
	// laneFootprint is reserved per set of dispatch keys, for the structures that a delayed or
	// blocked task needs when it becomes pending.
	laneFootprint            = fairKeyFootprint + 2*nodeFootprint
	stickyFootprint          = 96
	parentFootprint          = 96
	blockedChildrenFootprint = 64
	edgeFootprint            = 10
	uniqueFootprint          = 64
	deadHolderFootprint      = 40
	alarmFootprint           = 48
	scheduleFootprint        = 640
	ledgerFootprint          = 320  // per block
	runFootprint             = 64   // per recorded run
	queueFootprint           = 2816 // with its default stage, but without the fair key of its tasks that have none
	sessionFootprint         = 1024
	servedFootprint          = 96 // per queue of a session
	kindSetFootprint         = 40 // per kind in a session's kindSet
	patternFootprint         = 256
	labelFootprint           = 32
)

// liveTaskFootprint estimates the memory of the live tasks and their indexes, including the fair
// keys that have no controls.
func liveTaskFootprint(m *Machine) int {
	keys := max(m.fairKeys.Live()-m.fairKeys.controlled, 0)
	dispatch := keys*fairKeyFootprint + m.singletons.Live()*singletonFootprint + m.tree.Live()*nodeFootprint
	stages := max(m.stages.live()-len(m.queueNames), m.requirements.Live()) // the default stage is part of its queue
	kinds := min(m.kinds.Live(), m.tasks.shapes.Live())                     // any further kinds are referenced only by events
	return int(m.tasks.Live())*taskFootprint + m.tasks.cold.total + m.meter.footprint() +
		m.tasks.shapes.Live()*shapeFootprint + kinds*(kindFootprint+cohortFootprint) +
		m.dispatchKeys.bytes + max(dispatch, m.dispatchKeys.Live()*laneFootprint) + stages*stageFootprint +
		len(m.blockedOn)*blockedChildrenFootprint + m.deadHolders.footprint()
}

// groupFootprint splits the memory of the workflows or batches into that of the live and the
// finished ones.
func groupFootprint(all, finished int) Footprint {
	return Footprint{Groups: uint64(all - finished), Finished: uint64(finished)}
}

// footprint estimates the memory of the interned keys in bytes. It counts h.key twice, because the
// embedded dispatchKeys hold separate copies of its parts.
func (h *internedKeys) footprint() int {
	return dispatchKeysFootprint + 2*len(h.key) + len(h.require)*labelFootprint
}

// footprint estimates the memory of a shape with its dispatch keys, as if no other shape had them.
// The text of the keys is not included.
func (s *shape) footprint() int {
	return shapeFootprint + b2i(s.keys != 0)*(dispatchKeysFootprint+laneFootprint)
}

// footprint estimates the session's memory in bytes. It depends only on fields that do not change
// while the session is open.
func (s *session) footprint() int {
	n := sessionFootprint + len(s.worker) + len(s.pool)
	for i := range s.queues {
		n += servedFootprint + len(s.queues[i].name)
	}
	for _, kind := range s.kinds {
		n += labelFootprint + len(kind)
	}
	n += len(s.kindSet) * kindSetFootprint
	for _, l := range s.labels {
		n += labelFootprint + len(l.Key) + len(l.Value)
	}
	return n
}

func weightsFootprint(weights []KeyWeight) (n int) {
	for _, w := range weights {
		n += labelFootprint + len(w.Key)
	}
	return n
}

// coldUsage counts the arena bytes that hold cold fields.
type coldUsage struct {
	total   int
	byQueue queueBytes
}

// add adds (sign +1) or subtracts (sign -1) the cold fields of a task.
func (u *coldUsage) add(queue uint32, cold memory.Ref, sign int) {
	if cold == 0 {
		return
	}
	n := sign * cold.Size()
	u.byQueue.add(queue, n)
	u.total += n
}

// queueBytes counts memory by queue number, in pages that are allocated on first use. The number 0
// stands for tasks that are being created.
type queueBytes []*[queuesPerPage]int

const queuesPerPage = 64

func (b *queueBytes) add(queue uint32, n int) {
	page := int(queue / queuesPerPage)
	for page >= len(*b) {
		*b = append(*b, nil)
	}
	if (*b)[page] == nil {
		(*b)[page] = new([queuesPerPage]int)
	}
	(*b)[page][queue%queuesPerPage] += n
}

// trim frees the pages that count nothing. Queue numbers are never reused, so the pages of deleted
// queues would otherwise add up.
func (b *queueBytes) trim() {
	for i, page := range *b {
		if page != nil && *page == [queuesPerPage]int{} {
			(*b)[i] = nil
		}
	}
}
