package task

// Correct changes a live task that is not running: Items[0] = {ID, Code, State}. A refused
// correction leaves the task unchanged.
//
// The task is changed in place and keeps its ID, so its dependencies, workflow, batch, keys,
// schedule and waiters still refer to it. If Queue names a different queue, the task is moved as by
// Move.
type Correct struct {
	ID         ID
	Queue      string // empty keeps the queue
	Priority   uint8  // 0 to 9, or KeepPriority
	SetPayload bool
	Payload    []byte
	SetTimeout bool
	Timeout    Duration // 0 means the queue's default
	// Retry also retries a scheduled task or a dead letter. Without it, the task keeps its state
	// and its run time.
	Retry bool
	// KeepDependencies refuses a task that has Machine.FailedParents, with the code DependencyFailed.
	KeepDependencies bool
}

func (c *Correct) encode(b []byte) []byte {
	b = appendUint(b, uint64(c.ID))
	b = appendBytes(b, c.Queue)
	b = append(b, c.Priority)
	b = appendBool(b, c.SetPayload)
	b = appendBytes(b, c.Payload)
	b = appendBool(b, c.SetTimeout)
	b = appendInt(b, c.Timeout)
	return appendBool(b, c.Retry)
}

func (c *Correct) decode(r *reader) {
	c.ID = ID(r.uint())
	c.Queue = r.string()
	c.Priority = r.byte()
	c.SetPayload = r.bool()
	c.Payload = r.bytes()
	c.SetTimeout = r.bool()
	c.Timeout = r.int()
	c.Retry = r.bool()
	if c.Priority >= priorities && c.Priority != KeepPriority {
		r.fail()
	}
}

func (*Correct) opcode() opcode      { return opCorrect }
func (c *Correct) level() uint32     { return max(LevelCorrectInPlace, keepLevel(c.KeepDependencies)) }
func (*Correct) creates() creation   { return creation{} }
func (c *Correct) needs(w *needWalk) { w.yieldChange(c) }

func (c *Correct) apply(m *Machine) Result {
	return m.applyToTasks([]ID{c.ID}, None, func(s slot, r *record) Code {
		switch {
		case r.state == Running:
			return WrongState
		case len(c.Payload) > maxPayload:
			return Invalid
		case m.sweep(s, r):
			return NotLive
		case c.KeepDependencies && m.hasFailedParent(r.id):
			return DependencyFailed
		}
		q, code := m.admitCorrection(r, c)
		if code == OK && c.Queue != "" && q != m.queueOf(r) {
			code = m.moveTo(s, r, q)
		}
		if code != OK {
			return code
		}
		m.applyCorrection(s, r, q, c)
		if suspended := m.isSuspended(r); c.Retry && ((r.state != Blocked && !suspended) || (suspended && m.hasStepToRetry(r))) {
			return m.retryNow(s, r)
		}
		return OK
	})
}

// admitCorrection returns the queue in which the corrected task will run, or the reason why that
// queue refuses it.
func (m *Machine) admitCorrection(r *record, c *Correct) (*queue, Code) {
	cold := m.coldOf(r)
	home := first(cold.origin, m.queueOf(r).name)
	q, code := m.queueFor(first(c.Queue, home))
	if code != OK {
		return nil, code
	}
	size := int(r.payloadLen)
	if c.SetPayload {
		size = len(c.Payload)
	}
	moves := q.name != home
	dead := r.state == DeadLetter
	switch {
	case moves && q.mode == QueueDraining:
		return nil, Draining
	case dead && !c.Retry: // a dead letter uses no quota and holds no key
		return q, OK
	case moves && !q.admits(size, nil), !moves && !q.admitsPayloadChange(r, size):
		return nil, QueueFull
	case dead && cold.uniqueKey != "":
		if holder, _, free := m.claim(makeUniqueKey(q.number, cold.uniqueKey), UniqueReject); !free && holder.ID != r.id {
			return nil, UniqueTaken
		}
	}
	return q, OK
}

// applyCorrection sets the corrected fields of a task that will run in q.
func (m *Machine) applyCorrection(s slot, r *record, q *queue, c *Correct) {
	m.touch(s, r)
	if c.Queue != "" {
		m.clearOrigin(r)
	}
	if c.SetPayload {
		m.replacePayload(m.queueOf(r), r, c.Payload)
	}
	if c.SetTimeout {
		m.tasks.reshape(r, func(s *shape) {
			s.timeout = 0
			if timeout := first(c.Timeout, q.settings.Timeout); timeout > 0 {
				s.timeout = uint64(max(timeout/1000, 1))
			}
		})
	}
	if c.Priority != KeepPriority && c.Priority != m.tasks.shape(r).priority {
		m.setPriority(s, r, c.Priority)
	}
}

// setPriority changes the priority of a task that is not running. A pending task goes to the back
// of its new priority, unless it has a singleton key. Such a task keeps its order, which decides
// its turn among the ordered tasks of that key.
func (m *Machine) setPriority(s slot, r *record, priority uint8) {
	if r.state == Pending {
		m.unlink(r)
	}
	m.tasks.reshape(r, func(s *shape) { s.priority = priority })
	if r.state != Pending {
		m.updateSummary(s, r, r.state)
		return
	}
	if m.keysOf(r).singleton == "" {
		m.placeLast(r)
	}
	m.tasks.setAt(r, 0) // a sticky reservation starts again
	m.transit(s, r, Pending)
}

// HasDependants reports whether a live task depends on the task id.
func (m *Machine) HasDependants(id ID) bool {
	return m.blockedOn[id] != nil || m.parents.byID[id] != nil
}
