package task

import (
	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/memory"
)

// The slab holds the live tasks, and a slot is a position in it. A backlog can have millions of
// tasks, so the fields of a task are split into four parts to save memory:
//   - The record has the fields that every task needs.
//   - The shape has those that many tasks have in common, and is stored once for all of them.
//   - The extra has those that most waiting tasks do not need, and is allocated on demand.
//   - The cold fields (cold.go) are the rare ones. They are encoded as bytes in an arena.
//
// A record refers to the other parts, and to the payload, by number:
//
//	ID --Machine.index--> slot --slab.at--> record
//	                                          .shape   --> slab.shapes   (shared between tasks)
//	                                          .extra   --> slab.extras   (0: all fields are zero)
//	                                          .cold    --> Machine.arena (0: no cold fields)
//	                                          .payload --> Machine.arena (0: empty, or on disk)
//
// A lane is a list of pending tasks in the order in which they are leased (ready_lane.go).

// record holds the fields that every live task has, in 80 bytes.
type record struct {
	id       ID
	order    int64      // sorts pending tasks; kept while running, so that a lease can be undone
	enqueued Time       // when it was accepted
	hash     uint64     // the task's part of the state hash, as of the last hashing
	payload  memory.Ref // in the arena; 0 if the payload is empty or only on disk
	cold     memory.Ref // the encoded cold fields in the arena, or 0

	next, prev slot   // links in its lane if pending, or in its session's leases if running
	owner      uint32 // its lane if pending, or its index in the session table if running
	extra      slot   // the position in slab.extras, or 0 if the task has no extra
	shape      uint32 // the number of the task's shape in slab.shapes
	payloadLen uint32
	payloadSum uint32 // the payload's CRC-32C

	flags uint16
	state State
	gen   uint8 // the checkpoint generation in which the task last changed
}

// shape holds the fields that many tasks have in common. Shapes are interned: equal shapes are
// stored once, with a count of the tasks that use them.
type shape struct {
	timeout     uint64 // per attempt, in milliseconds; 0 is unlimited
	queue       uint32 // index into Machine.queues
	kind        uint32 // number in Machine.kinds
	keys        uint32 // number in Machine.dispatchKeys
	maxAttempts uint16
	maxDeaths   uint8
	priority    uint8
}

// extra holds the fields that a task needs once it is leased, has a deadline or is a dead letter.
// Most tasks in a backlog have no extra.
type extra struct {
	// at depends on the task's state. It is the run time of a scheduled task, the end of a pending
	// task's reservation for the worker of its sticky key, the deadline of a running task, or the
	// time at which a dead letter died. It is 0 if there is no such time.
	at Time

	// expires is when the task expires unless it has started, or 0.
	expires Time

	// ready is when the task last became pending, ignoring requeued leases. 0 means its enqueue time.
	// If basis is basisReady or basisBackoff, a task that waits for its run time has the start of
	// its delay here.
	ready Time

	started Time   // when its last lease was granted
	token   uint64 // the fencing token of its last lease
	timer   uint32 // position in the timer heap, from 1; 0 if it has no timer
	running uint32 // position in its queue's runningIndex, if it is running

	attempt  uint16
	failures uint16
	deaths   uint8

	// lostLeases is a copy of cold.lostLeases, capped at 255, so that dispatch need not decode the
	// cold fields.
	lostLeases uint8

	reason Reason

	// basis records whether the run time was given as a time or as a delay. A rewind of the state
	// time keeps the former, and moves the latter.
	basis runBasis
}

// hasFlag reports whether the task has the flag, or any of them if flag combines several.
func (r *record) hasFlag(flag uint16) bool { return r.flags&flag != 0 }

// The sizes of a record and an extra, in bytes.
const (
	recordSize = 80
	extraSize  = 56
)

// slab stores the live tasks.
type slab struct {
	container.Pool[record]
	extras container.Pool[extra]
	shapes container.Interner[shape]
	cold   coldUsage // the memory of each queue's cold fields

	// shared is the memory of each queue's shapes with their dispatch keys, and of the unique keys
	// that its tasks hold.
	shared queueBytes
}

func newSlab() slab {
	return slab{
		Pool:   container.NewPool[record](),
		extras: container.NewPool[extra](), // slot 0 is the shared zero extra
		shapes: container.NewInterner(func(s shape) shape { return s }),
	}
}

// shape returns a task's shape, which must not be modified.
func (s *slab) shape(rec *record) *shape { return s.shapes.At(rec.shape) }

// setShape sets or replaces a task's shape.
func (s *slab) setShape(rec *record, to shape) {
	previous := rec.shape

	// The task's memory is charged to the queue in its shape, which may be changing.
	s.cold.add(s.shape(rec).queue, rec.cold, -1)
	s.cold.add(to.queue, rec.cold, +1)
	if rec.hasFlag(flagHoldsUnique) {
		s.shared.add(s.shape(rec).queue, -uniqueFootprint)
		s.shared.add(to.queue, uniqueFootprint)
	}

	rec.shape = s.shapes.Acquire(to)
	s.countShape(rec.shape, +1)
	if previous != 0 {
		s.countShape(previous, -1)
		s.shapes.Release(previous)
	}
}

// countShape charges a shape's memory to its queue when the first task acquires the shape (sign
// +1), and subtracts it when the last task is about to release the shape (sign -1). A shape is
// stored once, so the tasks in between change nothing.
func (s *slab) countShape(number uint32, sign int) {
	hasOneTask := s.shapes.Refs(number) == 1
	if hasOneTask {
		shape := s.shapes.At(number)
		s.shared.add(shape.queue, sign*shape.footprint())
	}
}

// setUnique records whether a task holds its unique key.
func (s *slab) setUnique(rec *record, holds bool) {
	if held := rec.hasFlag(flagHoldsUnique); held != holds {
		rec.flags ^= flagHoldsUnique
		s.shared.add(s.shape(rec).queue, (b2i(holds)-b2i(held))*uniqueFootprint)
	}
}

// reshape gives a task a copy of its shape, modified by change.
func (s *slab) reshape(rec *record, change func(s *shape)) {
	to := *s.shape(rec)
	change(&to)
	s.setShape(rec, to)
}

// extra returns a task's extra for reading. Tasks without one share a zero value.
func (s *slab) extra(rec *record) *extra { return s.extras.At(rec.extra) }

// extend returns a task's extra for writing, allocating it if necessary. The task keeps the extra
// until the task leaves memory.
func (s *slab) extend(rec *record) *extra {
	if rec.extra == 0 {
		rec.extra, _ = s.extras.Alloc()
	}
	return s.extras.At(rec.extra)
}

// setAt sets extra.at. It does not allocate an extra to store 0.
func (s *slab) setAt(rec *record, at Time) {
	if at != 0 || rec.extra != 0 {
		s.extend(rec).at = at
	}
}

// setExtra replaces a task's extra.
func (s *slab) setExtra(rec *record, x extra) {
	if x != (extra{}) || rec.extra != 0 {
		*s.extend(rec) = x
	}
}

// release frees a task's record and extra, and releases its shape.
func (s *slab) release(slot slot) {
	rec := s.At(slot)
	s.cold.add(s.shape(rec).queue, rec.cold, -1)
	s.countShape(rec.shape, -1)
	s.shapes.Release(rec.shape)

	if rec.extra != 0 {
		s.extras.Release(rec.extra)
	}
	s.Pool.Release(slot)
}

// queueOf returns the queue that a task is in.
func (m *Machine) queueOf(rec *record) *queue { return m.queues[m.tasks.shape(rec).queue] }

// kindOf returns the name of a task's kind.
func (m *Machine) kindOf(rec *record) string { return *m.kinds.At(m.tasks.shape(rec).kind) }

// keysOf returns a task's interned dispatch keys.
func (m *Machine) keysOf(rec *record) *internedKeys {
	return m.dispatchKeys.At(m.tasks.shape(rec).keys)
}

// The flags of a record.
const (
	// flagOnDisk means that the task is in the state file or in a pending checkpoint.
	flagOnDisk = 1 << iota
	// flagPayloadOnDisk means that the task's current payload is in the state file or in a pending
	// checkpoint.
	flagPayloadOnDisk
	// flagHoldsUnique means that the task holds its unique key.
	flagHoldsUnique
	// flagNeedsRehash means that the task has changed since it was last hashed.
	flagNeedsRehash
	// flagFromSchedule means that a schedule created the task.
	flagFromSchedule
	// flagParents means that the task is registered with its parents in Machine.parents.
	flagParents
	// flagWorkflow means that the task is in a workflow.
	flagWorkflow
	// flagBatch means that the task is in a batch, whose ID is its first cold field.
	flagBatch
	// flagRanked means that the task's rank differs from its ID. The rank is normally the ID, and
	// tells a purge whether the task was already waiting when the purge began.
	flagRanked
	// flagJoined means that batches other than its own count the task.
	flagJoined
	// flagOrdered means that the task runs in enqueue order within its singleton key.
	flagOrdered
	// flagHoldsSingleton means that the task is ordered and has started, so it holds its singleton
	// key until it ends.
	flagHoldsSingleton
	// flagErrors means that the task has recorded errors.
	flagErrors
	// flagJournal means that the task has a journal, which is its last cold field.
	flagJournal
	// flagChild means that another task spawned the task.
	flagChild
	// flagGivesUp means that the task expires at a time in its cold fields; see give_up.go.
	flagGivesUp
)

// slot is the position of a value in a pool, or 0 for none. Slots differ between members, so no
// result or decision may depend on them. A task's slot can change between entries: whatever stores
// it for longer must be updated by moveRecord.
type slot = uint32
