package task

import "slices"

// A search (search_view.go) shows each task to its caller as a Sight, which decodes only as much as the
// caller asks for. At first it has the fields of the task's record and of its shape, which holds
// the attributes that many tasks share, such as the queue and kind. Fill adds the cold fields
// (cold.go), which are stored in encoded form, and FillPayload adds the payload.
//
// A Sight reads the machine's memory, so the caller must hold the machine's lock. For a slow
// evaluation, the caller copies a number of tasks into a Portion, releases the lock, and then reads
// them as Sights again.

// Sight is a view of a live task during a search. It and all data that it refers to are valid only
// until the search moves to the next task. Use Copy or a Portion to keep a task.
type Sight struct {
	Task // initially only the fields of the task's record

	// During a search, the other fields are read from the machine.
	m     *Machine // nil in a Portion
	r     *record
	shape uint32 // shape whose fields are in Task, or 0

	// In a Portion, they are read from these copies.
	cold    []byte // the encoded cold fields
	payload []byte

	filled bool // the cold fields have been decoded

	// The memory of these slices is reused for the next task.
	labels []Label
	errors []AttemptError
}

// load points the view at another task, and sets the fields of its record.
func (t *Sight) load(rec *record) {
	t.r = rec

	// Clear what the Fill methods have set for the previous task.
	if t.filled {
		t.filled = false
		t.setCold(&cold{})
	}
	t.Errors = nil
	t.Schedule = ""
	t.Payload = nil
	t.PayloadOnDisk = false

	if rec.shape != t.shape { // consecutive tasks usually share a shape
		t.shape = rec.shape
		t.m.View().outlineShape(&t.Task, t.m.tasks.shape(rec))
	}
	t.m.View().outlineRecord(&t.Task, rec)
}

// coldBytes returns the encoded cold fields, or nil if the task has none.
func (t *Sight) coldBytes() []byte {
	if t.m == nil {
		return t.cold
	}
	return t.m.coldBytes(t.r)
}

// Encoded returns the encoding of the fields that Fill adds.
func (t *Sight) Encoded() []byte { return t.coldBytes() }

// Fill decodes the task's cold fields, such as its keys, labels and errors.
func (t *Sight) Fill() {
	if t.filled {
		return
	}
	encoded := t.coldBytes()
	if encoded == nil {
		return
	}

	decoded := cold{labels: t.labels, errors: t.errors}
	decoded.decode(encoded)
	if len(decoded.labels) > 0 {
		t.labels = decoded.labels[:0]
	}
	if len(decoded.errors) > 0 {
		t.errors = decoded.errors[:0]
	}

	t.fill(&decoded)
	t.filled = true
}

// FillLastError sets only the last error and the schedule. It is faster than Fill.
func (t *Sight) FillLastError() {
	encoded := t.coldBytes()
	if encoded == nil {
		return
	}

	r := newReader(encoded)
	decoded := cold{labels: t.labels}
	lastError, hasError := decoded.readLastError(&r)
	if r.Failed() {
		panic("task: cold fields in memory don't decode")
	}
	if len(decoded.labels) > 0 {
		t.labels = decoded.labels[:0]
	}

	t.Schedule = decoded.tick.schedule
	if hasError {
		t.errors = append(t.errors[:0], lastError)
		t.Errors = t.errors
	}
}

// FillPayload sets Payload, or PayloadOnDisk if the payload is not in memory.
func (t *Sight) FillPayload() {
	if t.m == nil {
		t.Payload = t.payload
		t.PayloadOnDisk = t.payload == nil && t.PayloadLen > 0
		return
	}

	inMemory := t.r.payload != 0
	t.Payload = nil
	t.PayloadOnDisk = !inMemory && t.r.payloadLen > 0
	if inMemory {
		t.Payload = t.m.arena.Get(t.r.payload, int(t.r.payloadLen))
	}
}

// Copy returns a copy of the task as View.Task does. It includes the payload only if payload is
// true.
func (t *Sight) Copy(payload bool) Task {
	return t.m.View().listed(t.r, &ListFilter{OmitPayload: !payload})
}

// Portion holds copies of tasks from a search, for evaluations that are too slow to run under the
// machine's lock.
type Portion struct {
	sights []Sight
	bytes  []byte // current buffer for the tasks' cold fields and payloads
	size   int    // see Size
}

// minPortionBuffer is the capacity of a portion's first buffer, in bytes.
const minPortionBuffer = 64 << 10

// Reset empties the portion and invalidates its previous contents.
func (p *Portion) Reset() {
	p.sights = p.sights[:0]
	p.bytes = p.bytes[:0]
	p.size = 0
}

// Len returns the number of tasks.
func (p *Portion) Len() int { return len(p.sights) }

// Size returns the total bytes of the copied cold fields and payloads, including the payloads that
// are still to be read from disk.
func (p *Portion) Size() int { return p.size }

// Add copies the search's current task into the portion. It includes the payload only if payload is
// true.
func (p *Portion) Add(sight *Sight, payload bool) {
	// Extend the list without clearing its new element, in order to reuse the slices that the
	// element had before Reset.
	count := len(p.sights)
	p.sights = slices.Grow(p.sights, 1)[:count+1]
	added := &p.sights[count]
	*added = Sight{labels: added.labels[:0], errors: added.errors[:0]}

	rec := sight.r
	sight.m.View().outline(&added.Task, rec)
	added.cold = p.keep(sight.coldBytes())
	if !payload {
		return
	}

	if rec.payload == 0 { // it is empty or on disk
		p.size += int(rec.payloadLen)
		return
	}
	inArena := sight.m.arena.Get(rec.payload, int(rec.payloadLen))
	added.payload = p.keep(inArena)
}

// keep copies b into the buffer. When the buffer is full, it starts a new one, so that earlier
// copies stay valid.
func (p *Portion) keep(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	if len(p.bytes)+len(b) > cap(p.bytes) {
		capacity := max(2*cap(p.bytes), len(b), minPortionBuffer)
		p.bytes = make([]byte, 0, capacity)
	}

	start := len(p.bytes)
	p.bytes = append(p.bytes, b...)
	p.size += len(b)
	return slices.Clip(p.bytes[start:])
}

// At returns a view of the i-th task.
func (p *Portion) At(i int) *Sight { return &p.sights[i] }

// Task returns an independent copy of the i-th task, including the payload if FillPayload was
// called.
func (p *Portion) Task(i int) Task {
	sight := &p.sights[i]
	copied := sight.Task
	if encoded := sight.coldBytes(); encoded != nil {
		var decoded cold
		decoded.decode(encoded)
		decoded.detach()
		copied.fill(&decoded)
		copied.Unreceived = decoded.journal.unreceived()
	}
	copied.Payload = slices.Clone(sight.Payload)
	return copied
}
