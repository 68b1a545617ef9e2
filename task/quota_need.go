package task

import (
	"iter"
)

// NeedKind distinguishes new work from what work in progress needs. The latter is admitted beyond a
// limit, so that the work can finish.
type NeedKind uint8

// The kinds.
const (
	// NeedNew is for new tasks and other new records.
	NeedNew NeedKind = iota
	// NeedTick is for a schedule's tick; see ScheduleTick.OverQuota.
	NeedTick
	// NeedSignal is for a signal or message that its task does not wait for yet, for the result of
	// CompleteStep, and for a hold, which is often needed when a backlog has filled the quota.
	NeedSignal
	// NeedChild is for the child of a task.
	NeedChild
	// NeedSession is for a worker session, without which a full quota cannot be drained.
	NeedSession
	// NeedFollowUp is for a task or batch that a running task adds. It is yielded even without
	// quotas, because it may share a request that must wait.
	NeedFollowUp
)

// QuotaNeed is what one part of a command would add to some quotas. It is valid only during the
// call that yields it.
type QuotaNeed struct {
	Kind   NeedKind
	Quotas []*Quota
	Adds   QuotaUse // an estimate; Queues is not set
	Tasks  uint64   // toward the rate
	// NewQueue is the name of a queue that would be created, or "".
	NewQueue string
	// Parent is the task that adds a child or follow-up.
	Parent ID

	task     *NewTask
	replaces ID
	separate bool // task can be refused without the rest of the command
	tick     *ScheduleTick
	// templates are the parts of the command that become tasks, other than task. Some may be nil.
	templates []*NewTask
}

// refusedQueue is the queue of the placeholder that the leader proposes for a task that a quota
// refuses. Apply refuses the placeholder, so the command has a result for each task, and a retry
// gets the same results. No real queue has this name.
const refusedQueue = "*"

// Refuse changes the command so that it refuses only this part. It returns false if the command can
// only be refused as a whole.
func (d *QuotaNeed) Refuse(why *QuotaError) bool {
	switch {
	case d.tick != nil:
		d.tick.OverQuota = true
	case d.separate:
		*d.task = NewTask{Queue: refusedQueue, refusal: why}
	default:
		return false
	}
	return true
}

// IsRefused reports whether t is the placeholder for a task that a quota has refused.
func (t *NewTask) IsRefused() bool { return t.refusal != nil }

// Refusal returns why a task's result has the code QuotaExceeded. It is only the code if the leader
// did not foresee the refusal.
func (t *NewTask) Refusal() error {
	if t.refusal == nil {
		return QuotaExceeded
	}
	return t.refusal
}

// Follow makes t a follow-up for the quotas, as long as the lease is held. The mark stays on the
// leader, and does not affect Apply.
func (t *NewTask) Follow(lease LeaseRef) { t.follows = lease }

// Follow is like NewTask.Follow.
func (c *CreateBatch) Follow(lease LeaseRef) { c.follows = lease }

// KeyDecides reports whether a new task adds nothing to a limit, because its unique key is taken or
// it replaces a task that is no smaller.
func (m *Machine) KeyDecides(d *QuotaNeed, e *QuotaError) bool {
	t, old := d.task, d.replaces
	if t == nil || d.NewQueue != "" {
		return false
	}
	if q := m.queueNames[t.Queue]; old == 0 && q != nil && t.UniqueKey != "" && t.RetryOf == 0 {
		key := makeUniqueKey(q.number, t.UniqueKey)
		old = m.holderOf(key)
		if t.UniqueMode == UniqueReject || t.UniqueMode == UniqueReturn {
			return old != 0
		}
		if !m.hasKey(old, key) {
			return false
		}
	}
	s := m.index.get(old)
	if s == 0 || m.yieldsKey(m.tasks.at(s), t) {
		return false
	}
	queue, c := m.measureTask(m.tasks.at(s))
	has, needs := c.use(), t.use()
	return MatchQueue(e.Pattern, queue) && needs.Of(e.Limit) <= has.Of(e.Limit)
}

// QuotaCharge returns what a live task adds to its quotas, and whether it is a child.
func (m *Machine) QuotaCharge(id ID) (use QuotaUse, child bool) {
	s := m.index.get(id)
	return m.meter.chargeOf(s).use(), s != 0 && m.tasks.at(s).flags&flagChild != 0
}

// AwaitsChild reports whether a live task has a child that has not ended.
func (m *Machine) AwaitsChild(id ID) bool {
	if s := m.index.get(id); s != 0 {
		for _, e := range m.journalOf(m.tasks.at(s)).all() {
			if e.kind() == EntryChild && e.state() == EntryPending {
				return true
			}
		}
	}
	return false
}

// QuotaNeeds calls visit for each part of a command that adds to a quota. Commands that only run,
// finish or remove work have no needs. Steps have none either, because they have run before they
// are recorded. The leader paces them instead.
func (m *Machine) QuotaNeeds(c Command, visit func(*QuotaNeed)) {
	c.needs(&needWalk{m: m, visit: visit})
}

// needWalk computes the needs of one command, and passes them to visit.
type needWalk struct {
	m     *Machine
	visit func(*QuotaNeed)

	// These describe the previous task, because the tasks of a command are usually alike.
	queue    string
	quotas   []*Quota
	shape    [4]string
	newQueue string
	current  QuotaNeed
}

func (w *needWalk) yield(d QuotaNeed) {
	if len(d.Quotas) > 0 || d.Kind == NeedFollowUp {
		w.current = d
		w.visit(&w.current)
	}
}

// following returns d as the need of a follow-up, if the lease is held.
func (w *needWalk) following(lease LeaseRef, d QuotaNeed) QuotaNeed {
	if lease.ID == 0 {
		return d
	}
	if s := w.m.index.get(lease.ID); s != 0 && w.m.heldUnder(w.m.tasks.at(s), lease.Token) {
		d.Kind, d.Parent = NeedFollowUp, lease.ID
	}
	return d
}

// ofQueue returns the need of using a queue, which adds nothing unless the queue is new.
func (w *needWalk) ofQueue(name string) QuotaNeed {
	if q := w.m.queueNames[name]; q != nil {
		return QuotaNeed{Quotas: q.quotas}
	}
	return QuotaNeed{Quotas: w.m.quotas.matching(name), NewQueue: name}
}

func (w *needWalk) newTask(t *NewTask) QuotaNeed {
	if t.Queue == refusedQueue {
		return QuotaNeed{}
	}
	if t.Queue != w.queue {
		d := w.ofQueue(t.Queue)
		w.queue = t.Queue
		w.quotas = d.Quotas
		w.newQueue = d.NewQueue
	}
	lease := t.follows
	if b := w.m.batches.byID[t.Batch]; b != nil && w.m.addsToBatch(t.AddedBy, b) { // the right to the batch is sufficient
		lease = t.AddedBy
	}
	if len(w.quotas) == 0 {
		return w.following(lease, QuotaNeed{})
	}
	memory := b2i(t.UniqueWindow > 0) * int(windowUse.MemoryBytes)
	if shape := [...]string{t.Kind, t.FairKey, t.SingletonKey, t.StickyKey}; shape != w.shape {
		w.shape, memory = shape, memory+shapeBytes
		if keys := len(t.FairKey) + len(t.SingletonKey) + len(t.StickyKey); keys > 0 {
			memory += dispatchKeysFootprint + laneFootprint + 2*keys
		}
	}
	d := QuotaNeed{Quotas: w.quotas, Adds: t.use(), Tasks: 1, NewQueue: w.newQueue, task: t}
	d.Adds.MemoryBytes += uint64(memory)
	return w.following(lease, d)
}

// use estimates the charge of a new task.
func (t *NewTask) use() QuotaUse {
	memory, payload := taskFootprint+chargeFootprint+b2i(t.UniqueKey != "")*uniqueFootprint, len(t.Payload)
	memory += len(t.UniqueKey) + len(t.FairKey) + len(t.SingletonKey) + len(t.StickyKey) + len(t.TraceContext) +
		(len(t.DependsOn)+len(t.Edges))*edgeFootprint + labelsSize(t.Labels) + labelsSize(t.Require) + t.OnFailure.Size() + t.Failure.Size()
	if t.GiveUpAfter != 0 || t.Cost != 0 {
		memory += leadingColdBytes
	}
	for i := range t.Steps {
		memory, payload = memory+entryHeader+len(t.Steps[i].Name), payload+len(t.Steps[i].Value)
	}
	return QuotaUse{MemoryBytes: uint64(memory), PayloadBytes: uint64(payload)}
}

func labelsSize(labels []Label) (n int) {
	for _, l := range labels {
		n += len(l.Key) + len(l.Value)
	}
	return n
}

func (w *needWalk) imported(t *ImportedTask) {
	n := t.NewTask
	if t.State == DeadLetter {
		n.Queue = first(t.Origin, n.Queue)
	}
	d := w.newTask(&n)
	for i := range t.Errors {
		d.Adds.MemoryBytes += uint64(len(t.Errors[i].Message))
	}
	w.yield(d)
}

func (w *needWalk) child(write *JournalWrite) {
	if write.Child != nil && w.m.index.get(write.ID) != 0 {
		d := w.newTask(write.Child)
		d.Kind = NeedChild
		d.separate = true
		d.Parent = write.ID
		w.yield(d)
	}
}

func (w *needWalk) signal(c *Signal) {
	m := w.m
	adds := QuotaUse{MemoryBytes: uint64(entryHeader + len(c.Name)), PayloadBytes: uint64(len(c.Payload))}
	switch id := m.recipient(c); {
	case id == 0 && c.Start != nil:
		t := *c.Start
		t.Queue, t.UniqueKey = c.Queue, c.UniqueKey
		d := w.newTask(&t)
		d.Adds.Add(adds)
		d.templates = []*NewTask{c.Start}
		w.yield(d)
	case m.index.get(id) != 0 && m.HasQuotas() && !m.AwaitsSignal(c):
		w.entry(id, adds)
	}
}

// entry yields the need of a value that a client adds to the journal of a task.
func (w *needWalk) entry(id ID, adds QuotaUse) {
	s := w.m.index.get(id)
	if s == 0 {
		return
	}
	queue, _ := w.m.measureTask(w.m.tasks.at(s))
	if quotas := w.m.quotasOf(queue); len(quotas) > 0 {
		w.yield(QuotaNeed{Kind: NeedSignal, Quotas: quotas, Adds: adds})
	}
}

// tick yields the needs of a due tick, unless it is going to create no task anyway.
func (w *needWalk) tick(t *ScheduleTick) {
	s := w.m.schedules.byName[t.Schedule]
	if s == nil || t.Missed > 0 || len(w.m.quotasOfSchedule(s)) == 0 {
		return
	}
	if s.policy.Overlap == OverlapSkip && len(s.live) > 0 && s.policy.Misfire != MisfireCatchUp {
		return
	}
	yield := func(d QuotaNeed) {
		d.Kind, d.tick = NeedTick, t
		if !t.OverQuota {
			w.yield(d)
		}
	}
	for _, name := range w.m.itemQueues(itemKey{KindSchedule, uint64(s.id)}) {
		yield(w.ofQueue(name))
	}
	yield(w.ticks(t.Schedule, 1))
}

// ticks returns the need of n ticks of a schedule.
func (w *needWalk) ticks(name string, n uint64) QuotaNeed {
	s := w.m.schedules.byName[name]
	if s == nil {
		return QuotaNeed{}
	}
	tasks := n * uint64(max(s.groupSize, 1))
	adds := QuotaUse{MemoryBytes: tasks * uint64(taskFootprint+chargeFootprint+len(s.name)), PayloadBytes: n * uint64(len(s.template))}
	return QuotaNeed{Quotas: w.m.quotasOfSchedule(s), Adds: adds, Tasks: tasks}
}

func (m *Machine) quotasOfSchedule(s *schedule) []*Quota {
	if it := m.meter.items[itemKey{KindSchedule, uint64(s.id)}]; it != nil {
		return m.meter.quotasOfItem(it)
	}
	return nil
}

// change yields the needs of moving, editing or retrying a live task. A task that enters a quota
// counts as a new one. Within a quota, only a larger payload needs space, and only the retry of a
// dead letter counts toward the rate.
func (w *needWalk) change(c *Correct) {
	s := w.m.index.get(c.ID)
	if s == 0 {
		return
	}
	r := w.m.tasks.at(s)
	queue, has := w.m.measureTask(r)
	was, to := w.m.quotasOf(queue), QuotaNeed{}
	to.Quotas = was
	if c.Queue != "" {
		to = w.ofQueue(c.Queue)
	}
	entered := quotasExcept(to.Quotas, was)
	if c.SetPayload && len(c.Payload) > int(r.payloadLen) {
		to.Adds.PayloadBytes = uint64(len(c.Payload)) - uint64(r.payloadLen)
	}
	enters := QuotaNeed{Quotas: entered, Adds: has.use(), Tasks: 1, NewQueue: to.NewQueue}
	enters.Adds.Add(to.Adds)
	w.yield(enters)
	to.Quotas, to.Tasks = quotasExcept(to.Quotas, entered), uint64(b2i(c.Retry && r.state == DeadLetter))
	w.yield(to)
}

func (w *needWalk) settings(c *SetQueue) {
	d := w.ofQueue(c.Queue)
	if c.Fields&FieldFairWeights != 0 {
		grows := weightsFootprint(c.Settings.FairWeights)
		if q := w.m.queueNames[c.Queue]; q != nil {
			grows -= weightsFootprint(q.settings.FairWeights)
		}
		d.Adds.MemoryBytes = uint64(max(grows, 0))
	}
	w.yield(d)
	if dead := c.Settings.DeadLetterQueue; c.Fields&FieldDeadLetterQueue != 0 && dead != "" {
		w.yield(w.ofQueue(dead))
	}
}

func (w *needWalk) schedule(c *PutSchedule) {
	quotas := w.m.quotasOfAll((&Schedule{Template: c.Template, Group: c.Group}).Queues())
	if len(quotas) == 0 {
		return
	}
	size, entered := len(c.appendTemplate(nil))+len(c.Name)+len(c.Spec.Expression), quotas
	if s := w.m.schedules.byName[c.Name]; s != nil {
		entered = quotasExcept(quotas, w.m.quotasOfSchedule(s))
		w.yield(QuotaNeed{Quotas: quotasExcept(quotas, entered), Adds: QuotaUse{MemoryBytes: uint64(max(size-s.size(), 0))}})
	}
	w.yield(QuotaNeed{Quotas: entered, Adds: QuotaUse{MemoryBytes: uint64(scheduleFootprint + size), Schedules: 1}})
}

func quotasExcept(list, except []*Quota) []*Quota {
	for _, quota := range except {
		list = withoutQuota(list, quota)
	}
	return list
}

// NewQueueFootprint is the memory of a queue without tasks.
const NewQueueFootprint = queueFootprint

// JournalBytes returns the size of a queue's journals. It is 0 for a queue without max_bytes.
func (m *Machine) JournalBytes(queue string) uint64 {
	if q := m.queueNames[queue]; q == nil || q.settings.MaxBytes == 0 {
		return 0
	}
	if n := m.meter.byName[queue]; n != 0 {
		return m.meter.accounts[n].journals
	}
	return 0
}

// ByteLimits yields the limits on memory and payloads that apply to an existing queue.
func (m *Machine) ByteLimits(queue string) iter.Seq[QuotaError] {
	return func(yield func(QuotaError) bool) {
		q := m.queueNames[queue]
		if q == nil {
			return
		}
		for _, quota := range q.quotas {
			for _, limit := range [...]QuotaLimit{LimitMemory, LimitPayloads} {
				if e := quota.Describe(limit); e.Max != 0 && !yield(e) {
					return
				}
			}
		}
	}
}

// FullestQuota returns the queue's memory or payload limit with the highest percentage used, or
// false if it has no such limit.
func (m *Machine) FullestQuota(queue string) (fullest QuotaError, ok bool) {
	for e := range m.ByteLimits(queue) {
		if !ok || e.Percent() > fullest.Percent() {
			fullest, ok = e, true
		}
	}
	return fullest, ok
}
