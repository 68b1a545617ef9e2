package task

// cancel cancels a live task, and revokes its lease if it is running.
func (m *Machine) cancel(s slot, r *record) Code {
	if r.state == Running {
		m.revoke(r, RevokedCancelled)
	}
	m.toFinished(s, r, Cancelled, ReasonCancelled, nil)
	return OK
}

func (*Replace) opcode() opcode    { return opReplace }
func (c *Replace) level() uint32   { return max(LevelReplace, c.Task.level()) }
func (*Replace) creates() creation { return creation{} }

func (c *Replace) needs(w *needWalk) {
	d := w.newTask(&c.Task)
	d.replaces = c.ID
	w.yield(d)
}

// apply enqueues a new task and, if that succeeds, cancels the task that it replaces. Running and
// blocked tasks are refused.
func (c *Replace) apply(m *Machine) Result {
	s := m.index.get(c.ID)
	if s == 0 {
		return Result{Items: []Item{{ID: c.ID, Code: NotLive}}}
	}
	r := m.tasks.at(s)
	if r.state == Running || r.state == Blocked {
		return Result{Items: []Item{{ID: c.ID, Code: WrongState, State: r.state}}}
	}
	if r.flags&(flagWorkflow|flagBatch|flagJoined) != 0 {
		code := m.amend(s, r, &c.Task)
		return Result{Items: []Item{{ID: c.ID, Code: code, State: r.state}}}
	}
	if _, code := m.resolveParents(&c.Task); code == ResolveAgain {
		return Result{Code: ResolveAgain}
	}
	item := m.accept(&c.Task)
	if item.Code == OK {
		if s := m.index.get(c.ID); s != 0 { // the new task may already have replaced the old one through its unique key
			m.toFinished(s, m.tasks.at(s), Cancelled, ReasonCancelled, nil)
		}
	}
	return Result{Items: []Item{item}}
}

// amend copies the payload, queue, priority and timeout of a NewTask to a waiting task or dead
// letter, and makes it runnable. The amended task keeps its ID, so it stays in its workflow and
// batch.
func (m *Machine) amend(s slot, r *record, to *NewTask) Code {
	q, code := m.queueFor(to.Queue)
	switch {
	case code != OK:
		return code
	case q.mode == QueueDraining && q != m.queueOf(r):
		return Draining
	case !q.admitsPayload(r, len(to.Payload)):
		return QueueFull
	}
	if q != m.queueOf(r) {
		if code := m.moveTo(s, r, q); code != OK {
			return code
		}
	}
	m.leave(s, r)
	m.tasks.reshape(r, func(s *shape) {
		s.priority, s.timeout = to.Priority, 0
		if timeout := first(to.Timeout, q.settings.Timeout); timeout > 0 {
			s.timeout = uint64(max(timeout/1000, 1))
		}
	})
	m.replacePayload(q, r, to.Payload)
	if r.state == Pending {
		m.placeLast(r)
		m.transit(s, r, Pending)
		return OK
	}
	return m.retry(s, r)
}

// retry makes a scheduled task pending, or restarts a dead letter with its attempt counters reset.
func (m *Machine) retry(s slot, r *record) Code { return m.retryWith(s, r, m.reopenFailures) }

// retryWith is retry with the function that changes the journal of a dead letter.
func (m *Machine) retryWith(s slot, r *record, reopen func(slot, *record)) Code {
	if m.isSuspended(r) {
		return TaskSuspended
	}
	switch r.state {
	case Pending:
		return OK
	case Scheduled:
		m.toPending(s, r)
		return OK
	case DeadLetter:
		m.touch(s, r)
		x := m.tasks.extend(r)
		x.attempt = 0
		x.deaths = 0
		x.reason = NoReason
		m.resetFailures(r)
		if x.expires <= m.now {
			x.expires = 0
		}
		if m.hasGivenUp(r) {
			m.restartGiveUp(s, r, 0, m.now, 0)
		}
		m.setBaseline(r, 0)
		m.clearLostLeases(r)
		m.dropKeptKey(s, r)
		m.dropPassedDeadline(r)
		m.childRetried(r)
		reopen(s, r)
		cold := m.coldOf(r)
		changed := m.returnToOrigin(r, &cold)
		m.retakeUnique(r, &cold)
		waits := m.retriedParents(&cold)
		if len(cold.waits)+len(waits) > 0 {
			cold.waits, changed = waits, true
		}
		if changed {
			m.setCold(r, cold)
		}
		if len(waits) > 0 {
			x.at = 0
			m.await(r.id, waits)
			m.transit(s, r, Blocked)
			return OK
		}
		m.toPending(s, r)
		return OK
	}
	return WrongState
}

func (*Delete) opcode() opcode    { return opDelete }
func (*Delete) level() uint32     { return BaseLevel }
func (*Delete) creates() creation { return creation{} }
func (*Delete) needs(*needWalk)   {}

func (c *Delete) apply(m *Machine) Result {
	return m.applyToTasks(c.IDs, None, func(s slot, r *record) Code { return m.delete(s, r, c.Only) })
}

// delete removes a task without adding it to the history. It refuses a running task. If the
// argument only is not None, it also refuses a task in any other state.
func (m *Machine) delete(s slot, r *record, only State) Code {
	if r.state == Running || only != None && r.state != only {
		return WrongState
	}
	m.queueOf(r).deleted++
	m.leave(s, r)
	m.transit(s, r, None)
	return OK
}

func (*Reset) opcode() opcode    { return opReset }
func (*Reset) level() uint32     { return BaseLevel }
func (*Reset) creates() creation { return creation{} }
func (*Reset) needs(*needWalk)   {}

func (c *Reset) apply(m *Machine) Result { return m.applyToTasks(c.IDs, None, m.reset) }

// reset revokes the lease of a running task and requeues it without counting the attempt.
func (m *Machine) reset(s slot, r *record) Code {
	if r.state != Running {
		return WrongState
	}
	m.revoke(r, RevokedReset)
	if !m.cancelIfStopping(s, r) {
		m.requeue(s, r)
	}
	return OK
}

func (*DeleteFinished) opcode() opcode    { return opDeleteFinished }
func (*DeleteFinished) level() uint32     { return BaseLevel }
func (*DeleteFinished) creates() creation { return creation{} }
func (*DeleteFinished) needs(*needWalk)   {}

func (c *DeleteFinished) apply(m *Machine) Result {
	items := make([]Item, len(c.Refs))
	for i, f := range c.Refs {
		items[i].ID = f.ID
		if int(f.Queue) >= len(m.queues) || f.Queue == 0 {
			items[i].Code = NotLive
			continue
		}
		q := m.queues[f.Queue]
		if f.Sequence < q.history.first || f.Sequence >= q.history.next || m.level >= levelEraseOnce && !q.history.erase(f.Sequence) {
			items[i].Code = NotLive
			continue
		}
		m.eraseFinished(q, f)
	}
	return Result{Items: items}
}

func (*Reschedule) opcode() opcode    { return opReschedule }
func (*Reschedule) level() uint32     { return BaseLevel }
func (*Reschedule) creates() creation { return creation{} }
func (*Reschedule) needs(*needWalk)   {}

func (c *Reschedule) apply(m *Machine) Result {
	return m.applyToTasks([]ID{c.ID}, None, func(s slot, r *record) Code {
		if m.isSuspended(r) {
			return m.rescheduleSleep(s, r, c)
		}
		if r.state != Scheduled && r.state != Pending {
			return WrongState
		}
		at := m.tasks.extra(r).at
		if r.state == Pending { // at is the end of a sticky reservation, not a run time
			at = 0
		}
		if !c.KeepTime {
			at = c.RunAt
			if c.Delay > 0 {
				at = after(m.now, c.Delay)
			}
		}
		m.leave(s, r)
		m.moveExpiry(r, at)
		if !c.KeepTime {
			m.moveGiveUp(s, r, at, c.Delay)
		}
		if !c.KeepTime && at > m.now {
			m.noteBasis(r, c.Delay, basisLater)
		}
		if c.Priority != KeepPriority {
			m.tasks.reshape(r, func(s *shape) { s.priority = c.Priority })
		}
		if at > m.now {
			m.tasks.setAt(r, at)
			m.transit(s, r, Scheduled)
			return OK
		}
		m.placeLast(r)
		m.transit(s, r, Pending)
		return OK
	})
}

func (*Move) opcode() opcode    { return opMove }
func (*Move) level() uint32     { return BaseLevel }
func (*Move) creates() creation { return creation{} }

func (c *Move) needs(w *needWalk) {
	for _, id := range c.IDs {
		w.change(&Correct{ID: id, Queue: c.Queue})
	}
}

// apply moves waiting tasks and dead letters to another queue.
func (c *Move) apply(m *Machine) Result {
	q, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}
	if q.mode == QueueDraining {
		return Result{Code: Draining}
	}
	carriers := m.movedCarriers(c.IDs, q)
	return m.applyToTasks(c.IDs, None, func(s slot, r *record) Code {
		if r.state == Running {
			return WrongState
		}
		if m.queueOf(r) == q {
			return OK
		}
		return m.moveCarrying(s, r, q, carriers[r.id])
	})
}

func (m *Machine) moveTo(s slot, r *record, q *queue) Code {
	return m.moveCarrying(s, r, q, m.carriesKey(r, q))
}

// moveCarrying moves a task to q, where it holds its ordered key if carries is true.
func (m *Machine) moveCarrying(s slot, r *record, q *queue, carries bool) Code {
	m.touch(s, r)
	if r.flags&flagUnique != 0 {
		c := m.coldOf(r)
		key, old := makeUniqueKey(q.number, c.uniqueKey), makeUniqueKey(m.tasks.shape(r).queue, c.uniqueKey)
		if resp, _, free := m.claim(key, UniqueReject); !free && (resp.ID != r.id || m.level < levelMoveKeepsWindow) {
			return resp.Code
		}
		if m.unique[old].until <= m.now || m.level < levelMoveKeepsWindow { // otherwise the window continues in the original queue
			m.dropKey(old)
		}
		m.dirty.markUnique(old)
		m.takeKey(q, key, r.id, c.windowEnd(r.enqueued)-m.now)
	}
	if r.state == Pending {
		m.unlink(r)
	}
	m.releaseSingleton(r, None)
	m.clearOrigin(r)
	m.leaveStreak(r, q)
	m.changeQueue(r, q)
	if carries {
		m.holdCarriedKey(r)
	}
	if m.needsNewRank(r, None, r.state) {
		m.rerank(r, false)
	}
	if r.state == Pending {
		m.placeLast(r)
		m.link(s, r)
		m.timers.set(s, m.deadline(r))
		m.announce(q)
	}
	return OK
}

func (*ResetQuiet) opcode() opcode    { return opResetQuiet }
func (*ResetQuiet) level() uint32     { return LevelFeatures }
func (*ResetQuiet) creates() creation { return creation{} }
func (*ResetQuiet) needs(*needWalk)   {}

func (c *ResetQuiet) apply(m *Machine) Result {
	return m.applyToTasks(c.IDs, None, func(s slot, r *record) Code {
		if r.state == Running && m.lastProgress(r) >= c.Before {
			return WrongState
		}
		return m.reset(s, r)
	})
}

// lastProgress returns when a running task last started, reported progress or wrote to its journal.
func (m *Machine) lastProgress(r *record) Time {
	return max(m.tasks.extra(r).started, m.coldOf(r).progress.At, m.journalOf(r).time(journalWrittenAt))
}
