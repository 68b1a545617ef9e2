package task

// Apply applies a log entry with the given Raft term. If want is true, it returns the results of the entry's commands in order.
//
// It returns an error, and changes nothing, if the entry cannot be decoded, requires a newer version (ErrNewerLevel), or belongs to another
// timeline (ErrRestored, ErrMissedRestore).
func (m *Machine) Apply(term uint64, entry []byte, want bool) ([]Result, Effects, error) {
	return m.ApplyIntercepted(term, entry, want, nil)
}

// ApplyIntercepted is Apply with each command passed through intercept, unless that is nil.
func (m *Machine) ApplyIntercepted(term uint64, entry []byte, want bool, intercept Interceptor) ([]Result, Effects, error) {
	m.spare.reset()
	h, cs, err := readEntry(entry, &m.spare)
	if err != nil {
		return nil, Effects{}, err
	}
	if err := m.checkTimeline(h); err != nil {
		return nil, Effects{}, err
	}
	if err := m.admit(cs); err != nil {
		return nil, Effects{}, err
	}
	if !m.RewindingTime() {
		m.now = max(m.now, h.Time)
		m.jump = max(m.jump, min(h.Jump, m.now))
	}
	m.seed, m.term = h.Seed, term
	m.effects = Effects{}
	m.detail = DetailFull
	clear(m.quotas.detail)
	m.stepWakes()
	m.stepHolds()
	var results []Result
	if want {
		results = make([]Result, 0, len(cs))
	}
	var group auditGroup
	for i, c := range cs {
		m.position, m.lastChanged = i+1, 0
		var r Result
		if intercept == nil {
			r = m.execute(c, want)
		} else {
			r = intercept(m.position, c, func(c Command) Result { return m.execute(c, want) })
		}
		group.observe(m, c, &r, i == len(cs)-1)
		if !m.RewindingTime() {
			m.stepCallbacks(m.bounds.callbacks)
			m.evictExcess()
		}
		if want {
			results = append(results, r)
		}
	}
	m.position, m.lastChanged = 0, 0
	m.endTimeRewind()
	m.endAnnounced()
	m.hashAhead()
	m.settleMeter()
	return results, m.effects, nil
}

func (m *Machine) execute(c Command, want bool) Result {
	if m.RewindingTime() && !allowedWhileRewinding(c) {
		return Result{Code: TimeRewinding}
	}
	m.budget, m.workBytes = m.bounds.transitions, 0
	switch c := c.(type) {
	case *Enqueue:
		return m.enqueue(c)
	case *Lease:
		return m.lease(c, want)
	case *Finish:
		return m.finish(c)
	case *Tick:
		return m.tick()
	case *Progress:
		return m.progress(c)
	case *OpenProducer:
		return m.openProducer(c)
	case *OpenSession:
		return m.openSession(c)
	case *CloseSession:
		return m.closeSession(c)
	case *ExpireSessions:
		return m.expireSessions(c)
	case *RecordRenewer:
		return m.recordRenewer(c)
	case *RecordStarts:
		return m.recordStarts(c)
	case *MarkSilent:
		return m.markSilent(c)
	case *RaiseFeatureLevel:
		return m.raiseFeatureLevel(c)
	case *Checksum:
		m.effects.Checksums = append(m.effects.Checksums, *c)
		return Result{}
	case *Cancel:
		return m.cancelTasks(c)
	case *Retry:
		return m.each(c.IDs, None, m.retryNow)
	case *Delete:
		return m.each(c.IDs, None, func(s slot, r *record) Code { return m.delete(s, r, c.Only) })
	case *Reset:
		return m.each(c.IDs, None, m.reset)
	case *DeleteFinished:
		return m.deleteFinished(c)
	case *Reschedule:
		return m.reschedule(c)
	case *Move:
		return m.move(c)
	case *SetQueue:
		return m.setQueue(c)
	case *SetQueueMode:
		return m.setQueueMode(c)
	case *HoldTasks:
		return m.holdTasks(c)
	case *LiftHold:
		return m.liftHold(c)
	case *SetKeyLimits:
		return m.setKeyLimits(c)
	case *PurgeQueue:
		return m.purgeQueue(c)
	case *Request:
		return m.request(c, want)
	case *PutSchedule:
		return m.putSchedule(c)
	case *DeleteSchedule:
		return m.deleteSchedule(c)
	case *SetSchedulePaused:
		return m.setSchedulePaused(c)
	case *AcknowledgeSchedule:
		return m.acknowledgeSchedule(c)
	case *TriggerSchedule:
		return m.triggerSchedule(c)
	case *BackfillSchedule:
		return m.backfillSchedule(c)
	case *FireSchedules:
		return m.fireSchedules(c)
	case *StartOperation:
		return m.startOperation(c)
	case *StepOperation:
		return m.stepOperation(c)
	case *AbortOperation:
		return m.abortOperation(c)
	case *EnqueueGraph:
		return m.enqueueGraph(c)
	case *CancelWorkflow:
		return m.cancelWorkflow(c)
	case *CreateBatch:
		return m.createBatch(c)
	case *CloseBatch:
		return m.closeBatch(c)
	case *CancelBatch:
		return m.cancelBatch(c)
	case *ImportTasks:
		return m.importTasks(c)
	case *NoteArchived:
		return m.noteArchived(c)
	case *ResumeCluster:
		return m.resumeCluster()
	case *RewindTime:
		return m.rewindTime(c)
	case *StepRewindTime:
		return m.stepRewindTime(c)
	case *ResetQuiet:
		return m.resetQuiet(c)
	case *DrainSession:
		return m.drainSession(c)
	case *AdvanceCounters:
		return m.advanceCounters(c)
	case *InstallImage:
		return m.installImage(c)
	case *NoteDelay:
		return m.noteFollowUpDelay(c)
	case *LimitErrorDetail:
		return m.limitErrorDetail(c)
	case *DeleteQueue:
		return m.deleteQueue(c)
	case *PutDocument:
		return m.putDocument(c)
	case *DeleteDocument:
		return m.deleteDocument(c)
	case *Correct:
		return m.correct(c)
	case *Replace:
		return m.replace(c)
	case *EvictFinished:
		return m.evictFinished(c)
	case *WriteJournal:
		return m.writeJournal(c, want)
	case *Signal:
		return m.signal(c)
	case *Rewind:
		return m.rewind(c)
	case *CompleteStep:
		return m.completeStep(c)
	case *Audited:
		return m.executeAudited(c, want)
	case *AuditGroup: // see auditGroup.observe
		return Result{}
	}
	panic("task: a command without an executor")
}

// each calls fn for every live task in ids, and returns one item per ID. gone is the state to report for a task that fn removes from
// memory.
func (m *Machine) each(ids []ID, gone State, fn func(slot, *record) Code) Result {
	items := make([]Item, len(ids))
	for i, id := range ids {
		items[i].ID = id
		s := m.index.get(id)
		if s == 0 {
			items[i].Code = NotLive
			continue
		}
		items[i].Code = fn(s, m.tasks.at(s))
		items[i].State = gone
		if s := m.index.get(id); s != 0 {
			items[i].State = m.tasks.at(s).state
		}
	}
	return Result{Items: items}
}

// Interceptor controls how the command at a position of an entry, counted from 1, is applied. It may call execute with the command or a
// substitute, or skip the command. It is meant for offline recovery: a member that used an Interceptor would diverge from the others.
type Interceptor func(position int, c Command, execute func(Command) Result) Result

// Applying reports where Apply was when it panicked: the position of the command in its entry, counted from 1, and the last task that the
// command changed. Either is 0 if there is none.
func (m *Machine) Applying() (position int, lastChanged ID) { return m.position, m.lastChanged }

// Footprint predicts how many IDs a command would assign, without executing it. exact reports that the prediction is certain and that
// omitting the command cannot trigger or suppress the creation of other tasks, such as batch callbacks.
func (m *Machine) Footprint(c Command) (ids uint64, exact bool) {
	exact = true
	switch c := Inner(c).(type) {
	case *Enqueue:
		exact = c.Producer == 0 || m.producers[c.Producer] != nil
		for i := range c.Tasks {
			exact = exact && m.alwaysAccepts(&c.Tasks[i])
		}
		return uint64(len(c.Tasks)), exact
	case *EnqueueGraph:
		return uint64(len(c.Tasks)), false
	case *CreateBatch, *StartOperation:
		return 1, false
	case *Finish:
		for i := range c.Outcomes {
			exact = exact && m.isIndependent(c.Outcomes[i].ID)
		}
		return 0, exact
	case *Progress, *MarkSilent, *RecordStarts, *RecordRenewer, *Checksum, *NoteArchived:
		return 0, true
	}
	return 0, false
}

// alwaysAccepts reports whether a new task is accepted regardless of the other tasks.
func (m *Machine) alwaysAccepts(t *NewTask) bool {
	if t.UniqueKey != "" || t.Batch != 0 || len(t.DependsOn) > 0 || t.usesGraph() {
		return false
	}
	q := m.queueNames[t.Queue]
	return q != nil && q.mode != QueueDraining && q.settings.MaxTasks == 0 && q.settings.MaxBytes == 0
}

// isIndependent reports whether no other task, key, batch, workflow or schedule reacts to the end of a task.
func (m *Machine) isIndependent(id ID) bool {
	s := m.index.get(id)
	return s == 0 || m.blockedOn[id] == nil && m.tasks.at(s).flags&(flagUnique|flagScheduled|flagMember|flagBatch|flagJoined) == 0
}

// Skip consumes the IDs that a command would have assigned, so that later commands assign the same IDs as if it had been applied.
// It is meant for an Interceptor, and reports whether the command's Footprint is exact.
func (m *Machine) Skip(c Command) (exact bool) {
	ids, exact := m.Footprint(c)
	m.nextID += ID(ids)
	switch Inner(c).(type) {
	case *OpenSession:
		m.lastSession++
	case *OpenProducer:
		m.lastProducer++
	}
	return exact
}
