package task

// record is what every live task has: 80 bytes.
type record struct {
	id       ID
	order    int64  // place among the pending: smaller is leased first
	enqueued Time   // when it was accepted
	hash     uint64 // its part in the state hash, as of the last hashing
	payload  ref    // 0: empty, or on disk only
	cold     ref    // rarer fields; 0: none

	next, prev slot // in its lane (pending) or its session's leases (running)
	owner      uint32
	extra      slot   // 0: it has none
	shape      uint32 // the number of its shape
	payloadLen uint32
	payloadSum uint32 // CRC-32C

	flags uint16
	state State
	gen   uint8 // the checkpoint generation that last changed it
}

// shape is what a task has in common with many others.
type shape struct {
	timeout     uint64 // of an attempt, in milliseconds; 0: none
	queue       uint32
	kind        uint32
	flow        uint32
	maxAttempts uint16
	maxDeaths   uint8
	priority    uint8
}

// extra is what a task has besides once it was leased, has a time to wait for, or has died. Most of those that wait in a backlog have none.
type extra struct {
	at       Time   // scheduled: when it runs; pending: until when it is reserved, or 0; running: its deadline, or 0; dead letter: when it died
	expires  Time   // when it dies, as it hasn't started; 0: never
	ready    Time   // when it last became pending, but for leases that were given back; 0: when it was accepted
	started  Time   // when its last lease was granted
	token    uint64 // of its last lease
	timer    uint32 // place in the timer heap plus one; 0: none
	attempt  uint16
	failures uint16
	deaths   uint8
	reason   Reason
}

func (r *record) link() *slot { return &r.next }
func (x *extra) link() *slot  { return &x.timer }

// slab has the live tasks.
type slab struct {
	pool[record, *record]
	extras pool[extra, *extra]
	shapes interner[shape]
	cold   coldUsage
}

func newSlab() slab {
	s := slab{shapes: newInterner(func(s shape) shape { return s })}
	s.extras.grow() // for the one that is none
	return s
}

// shape returns what a task has in common with others, to read.
func (s *slab) shape(r *record) *shape { return s.shapes.at(r.shape) }

// setShape gives a task a shape, the first or another.
func (s *slab) setShape(r *record, to shape) {
	was := r.shape
	s.cold.add(s.shape(r).queue, r.cold, -1)
	s.cold.add(to.queue, r.cold, +1)
	if r.shape = s.shapes.acquire(to); was != 0 {
		s.shapes.release(was)
	}
}

// reshape changes what a task has in common with others.
func (s *slab) reshape(r *record, change func(s *shape)) {
	to := *s.shape(r)
	change(&to)
	s.setShape(r, to)
}

// extra returns a task's extra, to read. Tasks that have none share one, which is zero.
func (s *slab) extra(r *record) *extra { return s.extras.at(r.extra) }

// extend returns a task's extra to write to. The task keeps it until it leaves memory.
func (s *slab) extend(r *record) *extra {
	if r.extra == 0 {
		r.extra, _ = s.extras.alloc()
	}
	return s.extras.at(r.extra)
}

// setAt sets the time that a task's state is about.
func (s *slab) setAt(r *record, at Time) {
	if at != 0 || r.extra != 0 {
		s.extend(r).at = at
	}
}

// setExtra replaces a task's extra.
func (s *slab) setExtra(r *record, x extra) {
	if x != (extra{}) || r.extra != 0 {
		*s.extend(r) = x
	}
}

// isSuspect reports whether a task has seen a worker die.
func (s *slab) isSuspect(r *record) bool { return s.extra(r).deaths > 0 }

// release takes a task out of memory.
func (s *slab) release(i slot) {
	r := s.at(i)
	s.cold.add(s.shape(r).queue, r.cold, -1)
	s.shapes.release(r.shape)
	if r.extra != 0 {
		s.extras.release(r.extra)
	}
	s.pool.release(i)
}

// queueOf returns the queue that a task is in.
func (m *Machine) queueOf(r *record) *queue { return m.queues[m.tasks.shape(r).queue] }

// kindOf returns the name of a task's kind.
func (m *Machine) kindOf(r *record) string { return *m.kinds.at(m.tasks.shape(r).kind) }

// heldFlow returns what dispatch looks at in a task.
func (m *Machine) heldFlow(r *record) *heldFlow { return m.flows.at(m.tasks.shape(r).flow) }

// The flags of a record.
const (
	// flagOnDisk: the state file has, or is about to have, a record of it.
	flagOnDisk = 1 << iota
	// flagPayloadOnDisk: the state file has its payload.
	flagPayloadOnDisk
	// flagUnique: it holds its unique key.
	flagUnique
	// flagRehash: it changed since its hash was taken.
	flagRehash
	// flagScheduled: a schedule made it.
	flagScheduled
	// flagParents: its parents are kept.
	flagParents
	// flagMember: it is in a workflow.
	flagMember
	// flagBatch: it is in a batch, which is the first of its cold fields.
	flagBatch
	// flagRanked: its rank is another than its ID.
	flagRanked
	// flagJoined: it is counted in other batches besides its own.
	flagJoined
	// flagOrdered: it keeps the order of its singleton key.
	flagOrdered
	// flagHolds: it does, and has begun: the key is its own until it ends.
	flagHolds
	// flagErrors: errors of its attempts are kept.
	flagErrors
	// flagJournal: it has a journal, which is the last of its cold fields.
	flagJournal
	// flagChild: another task spawned it.
	flagChild
)
