package task

import (
	"cmp"
	"slices"
)

// The leader enforces most limits of quotas (quota.go) before it proposes a command. This file
// estimates what a command would add to the use of the quotas. The estimate for one part of a
// command, such as one of its tasks, is called a need.
//
// QuotaNeeds calls the command's needs method with a needWalk, whose methods yield a QuotaNeed for
// each part. The leader then admits the need, or refuses that part or the whole command. A record
// is charged to a quota if it counts toward that quota's use.
//
// The methods of needWalk that are named needOf... return a need, which the caller may adjust
// before it calls yield. Those that are named yield... compute their needs and yield them.

// NeedKind says what a need is for. The leader refuses new work at a quota's limit, but admits some
// needs of work in progress beyond the limit, so that the work can finish.
type NeedKind uint8

// The kinds.
const (
	// NeedNew is for new tasks and other new records.
	NeedNew NeedKind = iota
	// NeedTick is for the tasks of a schedule's tick. Refusing it postpones or skips the tick; see
	// ScheduleTick.OverQuota.
	NeedTick
	// NeedSignal is for a signal or message that its task does not wait for yet, for the result of
	// CompleteStep, and for a hold, which is often needed when a backlog has filled the quota.
	NeedSignal
	// NeedChild is for the child of a task.
	NeedChild
	// NeedSession is for a worker session. Without a worker, the tasks that fill a quota could never
	// finish.
	NeedSession
	// NeedFollowUp is for a task or batch that a running task adds. It is yielded even if no quota
	// applies to it. A client sends the follow-ups of several handlers in one request, so the leader
	// must know every task that is delayed if a quota makes that request wait.
	NeedFollowUp
)

// QuotaNeed is what one part of a command would add to some quotas. It is valid only during the
// call that yields it.
type QuotaNeed struct {
	Kind   NeedKind
	Quotas []*Quota // the quotas that the part is charged to
	Adds   QuotaUse // an estimate; Queues is not set
	Tasks  uint64   // how many tasks count toward the quotas' rate limits

	// NewQueue is the name of a queue that would be created, or "".
	NewQueue string
	// Parent is the task that adds a child or follow-up.
	Parent ID

	task           *NewTask      // the task that the part enqueues, or nil
	replaces       ID            // the existing task that the command replaces with task, or 0
	refusableAlone bool          // whether task can be refused without the rest of the command
	tick           *ScheduleTick // the tick that the part fires, or nil

	// templates are the parts of the command that become tasks, other than task. Some may be nil.
	templates []*NewTask
}

// Refuse changes the command so that it refuses only this part. It returns false if the command can
// only be refused as a whole.
func (d *QuotaNeed) Refuse(refusal *QuotaError) bool {
	switch {
	case d.tick != nil:
		d.tick.OverQuota = true
	case d.refusableAlone:
		d.task.refuse(refusal)
	default:
		return false
	}
	return true
}

// refuse replaces t with a placeholder, which enqueues nothing.
func (t *NewTask) refuse(refusal error) { *t = NewTask{Queue: refusedQueue, refusal: refusal} }

// IsRefused reports whether t is the placeholder for a task that the leader has refused.
func (t *NewTask) IsRefused() bool { return t.refusal != nil }

// Refusal returns why a task's result has the code QuotaExceeded. If the leader did not foresee the
// refusal, it returns that code itself.
func (t *NewTask) Refusal() error {
	if t.refusal == nil {
		return QuotaExceeded
	}
	return t.refusal
}

// Follow marks t as a follow-up of the task that runs under the lease. It is one only while that
// lease is held. The mark is not written to the log, and does not affect Apply.
func (t *NewTask) Follow(lease LeaseRef) { t.follows = lease }

// Follow is like NewTask.Follow.
func (c *CreateBatch) Follow(lease LeaseRef) { c.follows = lease }

// KeyDecides reports whether a new task can be admitted although a limit is exceeded, because it
// would add nothing to that limit. This is so if its unique key is taken and it will not be
// enqueued, or if it replaces a task that uses at least as much of the limit.
func (v View) KeyDecides(need *QuotaNeed, exceeded *QuotaError) bool {
	task := need.task
	if task == nil || need.NewQueue != "" {
		return false
	}

	// Unless the command names the task that it replaces, the unique key may determine it.
	replaced := need.replaces
	queue := v.m.queueNames[task.Queue]
	claimsKey := task.UniqueKey != "" && task.RetryOf == 0
	if replaced == 0 && queue != nil && claimsKey {
		key := makeUniqueKey(queue.number, task.UniqueKey)
		replaced = v.m.holderOf(key)
		if task.UniqueMode == UniqueReject || task.UniqueMode == UniqueReturn {
			return replaced != 0
		}
		if !v.m.hasKey(replaced, key) {
			return false
		}
	}

	slot := v.m.index.Get(replaced)
	if slot == 0 || v.m.yieldsKey(v.m.tasks.At(slot), task) {
		return false
	}

	// The replaced task makes room only if it is charged to the quota that is exceeded.
	chargedQueue, charge := v.m.measureTask(v.m.tasks.At(slot))
	freed := charge.use()
	needed := task.estimateUse()
	return MatchQueue(exceeded.Pattern, chargedQueue) &&
		needed.Of(exceeded.Limit) <= freed.Of(exceeded.Limit)
}

// QuotaNeeds calls visit for each part of a command that adds to a quota. Commands that only run,
// finish or remove work have no needs. Recording a step has none either, because the step has
// already run. The leader instead makes tasks wait before they start further steps.
func (v View) QuotaNeeds(cmd Command, visit func(*QuotaNeed)) {
	cmd.needs(&needWalk{m: v.m, visit: visit})
}

// needWalk computes the needs of one command, and passes them to visit.
type needWalk struct {
	m     *Machine
	visit func(*QuotaNeed)

	// The tasks of a command are usually alike, so needOfTask caches what it found for the previous
	// one.
	queue    string    // the name of that task's queue
	quotas   []*Quota  // the quotas of that queue
	shape    [4]string // that task's kind, fair key, singleton key and sticky key
	newQueue string    // the queue's name if the queue does not exist yet, and otherwise ""

	current QuotaNeed // the need that visit is called with
}

// yield passes a need to visit, unless it concerns no quota and is not a follow-up.
func (w *needWalk) yield(need QuotaNeed) {
	if len(need.Quotas) > 0 || need.Kind == NeedFollowUp {
		w.current = need
		w.visit(&w.current)
	}
}

// markFollowUp marks a need as that of a follow-up, if the lease is held, and returns it.
func (w *needWalk) markFollowUp(lease LeaseRef, need QuotaNeed) QuotaNeed {
	if w.m.ifHeld(lease).ID != 0 {
		need.Kind = NeedFollowUp
		need.Parent = lease.ID
	}
	return need
}

// needOfQueue returns the need of using a queue, which adds nothing unless the queue is new.
func (w *needWalk) needOfQueue(name string) QuotaNeed {
	if queue := w.m.queueNames[name]; queue != nil {
		return QuotaNeed{Quotas: queue.quotas}
	}
	return QuotaNeed{Quotas: w.m.quotas.matching(name), NewQueue: name}
}

// needOfTask returns the need of enqueuing a task.
func (w *needWalk) needOfTask(task *NewTask) QuotaNeed {
	if task.Queue == refusedQueue {
		return QuotaNeed{}
	}
	if task.Queue != w.queue {
		queueNeed := w.needOfQueue(task.Queue)
		w.queue = task.Queue
		w.quotas = queueNeed.Quotas
		w.newQueue = queueNeed.NewQueue
	}

	lease := w.m.adderOf(task)
	if len(w.quotas) == 0 {
		return w.markFollowUp(lease, QuotaNeed{})
	}

	memory := w.noteShape(task)
	if task.UniqueWindow > 0 {
		memory += int(windowUse.MemoryBytes)
	}
	need := QuotaNeed{
		Quotas:   w.quotas,
		Adds:     task.estimateUse(),
		Tasks:    1,
		NewQueue: w.newQueue,
		task:     task,
	}
	need.Adds.MemoryBytes += uint64(memory)
	return w.markFollowUp(lease, need)
}

// noteShape remembers a task's kind and dispatch keys, and returns the memory that they are
// estimated to need. Tasks share that memory, so it is 0 if the previous task had the same ones.
func (w *needWalk) noteShape(task *NewTask) (memory int) {
	shape := [...]string{task.Kind, task.FairKey, task.SingletonKey, task.StickyKey}
	if shape == w.shape {
		return 0
	}
	w.shape = shape

	memory = shapeBytes
	keyBytes := len(task.FairKey) + len(task.SingletonKey) + len(task.StickyKey)
	if keyBytes > 0 {
		memory += dispatchKeysFootprint + laneFootprint + 2*keyBytes
	}
	return memory
}

// estimateUse estimates how much memory and payload a new task adds to its quotas.
func (t *NewTask) estimateUse() QuotaUse {
	memory := taskFootprint + chargeFootprint
	if t.UniqueKey != "" {
		memory += uniqueFootprint + len(t.UniqueKey)
	}
	memory += len(t.FairKey) + len(t.SingletonKey) + len(t.StickyKey) + len(t.TraceContext)
	memory += (len(t.DependsOn) + len(t.Edges)) * edgeFootprint
	memory += labelsSize(t.Labels) + labelsSize(t.Require)
	memory += t.OnFailure.Size() + t.Failure.Size()
	if t.Inputs != nil {
		memory += len(t.Inputs.Schedule) + len(t.Inputs.Parents)*edgeFootprint
	}
	if t.GiveUpAfter != 0 || t.Cost != 0 {
		memory += leadingColdBytes
	}

	payload := len(t.Payload)
	for i := range t.Steps {
		memory += entryHeader + len(t.Steps[i].Name)
		payload += len(t.Steps[i].Value)
	}
	return QuotaUse{MemoryBytes: uint64(memory), PayloadBytes: uint64(payload)}
}

func labelsSize(labels []Label) (size int) {
	for _, label := range labels {
		size += len(label.Key) + len(label.Value)
	}
	return size
}

// yieldImport yields the need of importing a task. A dead letter is charged to the queue in which
// it died, so that moving it to a shared dead letter queue does not evade a quota.
func (w *needWalk) yieldImport(imported *ImportedTask) {
	task := imported.NewTask
	if imported.State == DeadLetter {
		task.Queue = cmp.Or(imported.Origin, task.Queue)
	}

	need := w.needOfTask(&task)
	for i := range imported.Errors {
		need.Adds.MemoryBytes += uint64(len(imported.Errors[i].Message) + len(imported.Errors[i].Detail))
	}
	w.yield(need)
}

// yieldChild yields the need of the child that a journal write spawns, if there is one.
func (w *needWalk) yieldChild(write *JournalWrite) {
	if write.Child != nil && w.m.index.Get(write.ID) != 0 {
		need := w.needOfTask(write.Child)
		need.Kind = NeedChild
		need.refusableAlone = true
		need.Parent = write.ID
		w.yield(need)
	}
}

// yieldSignal yields the need of a signal. If the signal has no recipient and starts a task, the
// need covers that task and the signal. Otherwise it covers the entry in the recipient's journal. A
// signal that its recipient is waiting for has no need.
func (w *needWalk) yieldSignal(cmd *Signal) {
	m := w.m
	adds := QuotaUse{
		MemoryBytes:  uint64(entryHeader + len(cmd.Name)),
		PayloadBytes: uint64(len(cmd.Payload)),
	}

	switch id := cmd.recipient(m); {
	case id == 0 && cmd.Start != nil:
		task := *cmd.Start
		task.Queue = cmd.Queue
		task.UniqueKey = cmd.UniqueKey
		need := w.needOfTask(&task)
		need.Adds.Add(adds)
		need.templates = []*NewTask{cmd.Start}
		w.yield(need)
	case m.index.Get(id) != 0 && m.View().HasQuotas() && !m.View().AwaitsSignal(cmd):
		w.yieldJournalEntry(id, adds)
	}
}

// yieldJournalEntry yields the need of a value that a client adds to the journal of a task.
func (w *needWalk) yieldJournalEntry(id ID, adds QuotaUse) {
	slot := w.m.index.Get(id)
	if slot == 0 {
		return
	}
	queue, _ := w.m.measureTask(w.m.tasks.At(slot))
	if quotas := w.m.quotas.ofQueue(w.m, queue); len(quotas) > 0 {
		w.yield(QuotaNeed{Kind: NeedSignal, Quotas: quotas, Adds: adds})
	}
}

// yieldChange yields the needs of moving, editing or retrying a live task. For a quota that covers
// the task's new queue but not its current one, the task counts as a new task. For a quota that
// covers both, only a larger payload needs space, and only the retry of a dead letter counts toward
// the rate.
//
// For example, a dead letter is retried and moved from the queue mail.eu to mail.us:
//
//	quota     need
//	mail.eu   none, because the task leaves it
//	mail.us   the task's memory and payload, and one task toward the rate
//	mail.*    one task toward the rate
func (w *needWalk) yieldChange(cmd *Correct) {
	slot := w.m.index.Get(cmd.ID)
	if slot == 0 {
		return
	}
	rec := w.m.tasks.At(slot)
	queue, charge := w.m.measureTask(rec)
	current := w.m.quotas.ofQueue(w.m, queue)

	// need is what the change adds to each quota of the task's new queue.
	need := QuotaNeed{Quotas: current}
	if cmd.Queue != "" {
		need = w.needOfQueue(cmd.Queue)
	}
	if cmd.SetPayload && len(cmd.Payload) > int(rec.payloadLen) {
		need.Adds.PayloadBytes = uint64(len(cmd.Payload)) - uint64(rec.payloadLen)
	}

	// The quotas that the task enters are also charged for the task itself.
	entered := quotasExcept(need.Quotas, current)
	entering := QuotaNeed{Quotas: entered, Adds: charge.use(), Tasks: 1, NewQueue: need.NewQueue}
	entering.Adds.Add(need.Adds)
	w.yield(entering)

	need.Quotas = quotasExcept(need.Quotas, entered)
	if cmd.Retry && rec.state == DeadLetter {
		need.Tasks = 1
	}
	w.yield(need)
}

// yieldSettings yields the needs of SetQueue: the queue, the growth of its fair weights, and its
// dead letter queue.
func (w *needWalk) yieldSettings(cmd *SetQueue) {
	need := w.needOfQueue(cmd.Queue)
	if cmd.Fields&FieldFairWeights != 0 {
		growth := weightsFootprint(cmd.Settings.FairWeights)
		if queue := w.m.queueNames[cmd.Queue]; queue != nil {
			growth -= weightsFootprint(queue.settings.FairWeights)
		}
		need.Adds.MemoryBytes = uint64(max(growth, 0))
	}
	w.yield(need)

	dead := cmd.Settings.DeadLetterQueue
	if cmd.Fields&FieldDeadLetterQueue != 0 && dead != "" {
		w.yield(w.needOfQueue(dead))
	}
}

func quotasExcept(list, except []*Quota) []*Quota {
	for _, quota := range except {
		list = withoutQuota(list, quota)
	}
	return list
}

// NewQueueFootprint is the memory of a queue without tasks.
const NewQueueFootprint = queueFootprint

// MarkOutside marks the tasks of an admitted need if one of its quotas does not cover the task that
// adds them.
func (v View) MarkOutside(d *QuotaNeed) {
	if d.Parent == 0 {
		return
	}
	own := v.m.quotas.ofQueue(v.m, v.LiveQueue(d.Parent))
	if !slices.ContainsFunc(d.Quotas, func(q *Quota) bool { return !slices.Contains(own, q) }) {
		return
	}
	if d.task != nil {
		d.task.outside = true
	}
	for _, t := range d.templates {
		if t != nil {
			t.outside = true
		}
	}
}
