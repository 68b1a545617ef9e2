package task_test

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// modelProducer holds the state that makes a producer's enqueues idempotent.
type modelProducer struct {
	owner     string
	seen      task.Time
	floor     uint64 // sequences below it are forgotten
	responses map[uint64]map[uint32][]task.Item
}

func (m *model) openProducer(owner string) task.Result {
	m.lastProducer++
	m.producers[m.lastProducer] = &modelProducer{owner: owner, seen: m.now, floor: 1, responses: map[uint64]map[uint32][]task.Item{}}
	return task.Result{Items: []task.Item{{ID: task.ID(m.lastProducer)}}}
}

func (m *model) enqueue(c *task.Enqueue) task.Result {
	p, ok := m.producers[c.Producer]
	if c.Producer != 0 {
		if !ok || p.owner != "" && c.Owner != "" && p.owner != c.Owner {
			return task.Result{Code: task.UnknownProducer}
		}
		p.seen, p.owner = m.now, cmp.Or(p.owner, c.Owner)
		p.forgetBelow(c.AckedBelow)
		if c.Sequence < p.floor {
			return task.Result{Code: task.SequenceForgotten}
		}
		if resp, ok := p.responses[c.Sequence][c.Part]; ok {
			return task.Result{Items: resp, Replayed: true}
		}
	}
	for _, n := range c.Tasks { // an unresolved parent refuses the whole command before any change
		if _, code := m.unfinishedParents(n); code == task.ResolveAgain {
			return task.Result{Code: code}
		}
	}
	r := items(c.Tasks, m.enqueueOne)
	if c.Producer == 0 {
		return r
	}
	if p.responses[c.Sequence] == nil {
		p.responses[c.Sequence] = map[uint32][]task.Item{}
	}
	p.responses[c.Sequence][c.Part] = r.Items
	if len(p.responses) > producerWindow {
		oldest := c.Sequence
		for s := range p.responses {
			oldest = min(oldest, s)
		}
		p.forgetBelow(oldest + 1)
	}
	return r
}

func (p *modelProducer) forgetBelow(floor uint64) {
	p.floor = max(p.floor, floor)
	for s := range p.responses {
		if s < p.floor {
			delete(p.responses, s)
		}
	}
}

func (m *model) enqueueOne(n task.NewTask) task.Item { return m.enqueueFor(n, 0) }

// enqueueFor accepts a task of a workflow, or a plain task if workflow is 0.
func (m *model) enqueueFor(n task.NewTask, workflow task.ID) task.Item {
	q := m.ensureQueue(n.Queue)
	if q.Mode == task.QueueDraining {
		return task.Item{Code: task.Draining}
	}
	if n.Batch != 0 {
		if b, ok := m.batches[n.Batch]; !ok {
			return task.Item{Code: task.NoSuchBatch}
		} else if b.ClosedAt != 0 && !m.addsToBatch(n.AddedBy, b) {
			return task.Item{Code: task.BatchClosed}
		}
	}
	waits, code := m.unfinishedParents(n)
	if code != task.OK {
		return task.Item{Code: code}
	}
	key := modelKey{q.Number, n.UniqueKey}
	h, taken := modelHold{}, false
	if n.UniqueKey != "" {
		m.sweepHolder(key, waits)
		h, taken = m.hold(key)
	}
	holder := m.live[h.holder]
	owned := taken && m.owns(h.holder, key)
	if owned && n.UniqueMode == task.UniqueDebounce && m.merges(holder, n) {
		return m.join(n.Batch, m.debounce(q, holder, n))
	}
	if again := !owned && n.RetryOf == h.holder && m.level >= task.LevelCorrected; taken && !again {
		if code := m.resolveUnique(h.holder, owned, m.modeAgainst(h, n), waits); code != task.OK {
			m.countFormerHolder(key, n, code)
			return m.join(n.Batch, task.Item{ID: h.holder, Code: code})
		}
	}
	var instead *modelTask
	if owned && m.replaces(holder, n) {
		instead = holder
	}
	switch {
	case instead != nil && slices.Contains(waits, instead.ID):
		return task.Item{ID: instead.ID, Code: task.DependencyFailed}
	case !m.fits(q, len(n.Payload), instead):
		return task.Item{Code: task.QueueFull}
	case instead != nil:
		m.toHistory(instead, task.Cancelled, task.ReasonReplaced)
	}
	if p := m.live[n.SpawnedBy]; p != nil && p.ID == n.AddedBy.ID && p.Queue == q.Name && m.level >= inheritedKeysLevel {
		n.FairKey = cmp.Or(n.FairKey, p.FairKey)
	}
	m.outdate(n, nil)
	n.UniqueWindow = m.windowOf(key, n)
	t := m.newTask(q, n)
	never := m.enterDependencies(t, n, workflow)
	if predecessor := m.keys[key].holder; owned && m.owns(predecessor, key) && m.follows(m.live[predecessor], n) {
		t.follow(predecessor)
	}
	if n.UniqueKey != "" {
		m.yieldKey(key)
		m.keys[key] = modelHold{holder: t.ID, until: m.now + n.UniqueWindow}
	}
	runAt := n.RunAt
	if n.Delay > 0 {
		runAt = m.now + n.Delay
	}
	m.startPeriod(t, n.GiveUpAfter, runAt)
	m.live[t.ID] = t
	m.enterInputs(t, n.Inputs)
	if b, ok := m.batches[n.Batch]; ok {
		b.members = append(b.members, t)
		if adder := m.live[n.AddedBy.ID]; adder != nil && adder.Batch == b.ID {
			t.Schedule, t.NominalTime = adder.Schedule, adder.NominalTime
			t.backfilled = adder.backfilled
		}
	}
	q.Enqueued++
	if never != 0 { // the next Tick cancels it
		waits = append(waits, never)
		m.cascades = append(m.cascades, modelCascade{never, true, m.lastID + 1})
	}
	if len(waits) > 0 || t.Predecessor != 0 {
		t.State, t.RunAt, t.DependsOn = task.Blocked, runAt, waits
		m.changed(t, task.None)
	} else {
		m.toWaiting(t, runAt)
	}
	if n.SpawnedBy != 0 && n.SpawnedBy == n.AddedBy.ID {
		m.markBegun(t)
	}
	return task.Item{ID: t.ID, State: t.State}
}

// unfinishedParents are the parents that a new task has to wait for, each once.
func (m *model) unfinishedParents(n task.NewTask) ([]task.ID, task.Code) {
	if n.Inputs != nil && n.RetryOf == 0 {
		return nil, task.Invalid
	}
	var waits []task.ID
	for _, e := range edgesOf(n) {
		parent, live := m.live[e.Parent]
		done, gone := foundEnded(n, e.Parent)
		switch {
		case e.Member != 0:
			return nil, task.Invalid
		case live && parent.State != task.DeadLetter:
			if !slices.Contains(waits, e.Parent) {
				waits = append(waits, e.Parent)
			}
		case !live && !done && !gone:
			return nil, task.ResolveAgain
		case e.When == task.OnSuccess && (live || !done):
			return nil, task.DependencyFailed
		}
	}
	return waits, task.OK
}

// resolveUnique decides on a new task whose key is taken, and returns OK if the task may take the key. A task cannot replace one that it
// waits for.
func (m *model) resolveUnique(holder task.ID, owned bool, mode task.UniqueMode, waits []task.ID) task.Code {
	switch {
	case mode == task.UniqueReject:
		return task.UniqueTaken
	case mode == task.UniqueReturn:
		return task.Existing
	case mode == task.UniqueDebounce:
		return task.OK
	case owned && m.live[holder].inProgress():
		return task.UniqueTaken
	case owned && slices.Contains(waits, holder):
		return task.DependencyFailed
	}
	return task.OK
}

// newTask resolves a task's settings from its own options, the queue's settings and the built-in defaults, in that order.
func (m *model) newTask(q *modelQueue, n task.NewTask) *modelTask {
	m.lastID++
	t := &modelTask{window: n.UniqueWindow}
	t.Task = task.Task{
		ID: m.lastID, Queue: q.Name, QueueNumber: q.Number, Kind: n.Kind, Priority: n.Priority,
		Payload: n.Payload, PayloadLen: uint32(len(n.Payload)),
		MaxAttempts:     cmp.Or(n.MaxAttempts, q.Settings.MaxAttempts, defaultMaxAttempts),
		MaxWorkerDeaths: cmp.Or(n.MaxWorkerDeaths, q.Settings.MaxWorkerDeaths, defaultMaxWorkerDeaths),
		Timeout:         milliseconds(cmp.Or(n.Timeout, q.Settings.Timeout)),
		EnqueuedAt:      m.now, UniqueKey: n.UniqueKey, FairKey: n.FairKey, Labels: n.Labels,
		TraceContext: n.TraceContext, Backoff: n.Backoff, RetryOf: n.RetryOf, SingletonKey: n.SingletonKey, StickyKey: n.StickyKey, Require: n.Require, Batch: n.Batch,
		OnFailure: n.OnFailure, SpawnedBy: n.SpawnedBy, Journal: task.JournalPage{Entries: n.Steps}, Cost: n.Cost,
	}
	if n.Failure != nil {
		t.Failure = new(*n.Failure)
		t.Failure.WaitingForQueue = ""
	}
	if n.Inherits != nil {
		t.KeyPrefix = n.Inherits.KeyPrefix
	}
	if t.UniqueKey != "" {
		t.UniqueWindow = n.UniqueWindow
	}
	t.Ordered = n.Ordered && n.SingletonKey != "" && n.StickyKey == "" && m.level >= task.LevelCorrected
	t.keys = m.flowOf(t)
	if ttl := cmp.Or(n.TTL, q.Settings.TTL); ttl > 0 {
		t.ExpiresAt = m.now + ttl
		if m.level >= task.LevelCorrected && n.Delay > 0 {
			t.ExpiresAt += n.Delay
		} else if m.level >= task.LevelCorrected && n.RunAt > m.now {
			t.ExpiresAt = n.RunAt + ttl
		}
	}
	return t
}

// startPeriod starts a task's GiveUpAfter period, which may be 0 for none.
func (m *model) startPeriod(t *modelTask, period task.Duration, runAt task.Time) {
	if period > 0 {
		t.GiveUpAfter = period
		t.GiveUpAt = max(m.now, runAt) + period
	}
}

func (m *model) gaveUp(t *modelTask) bool { return t.GiveUpAt != 0 && t.GiveUpAt <= m.now }

// delay changes a waiting task's run time, and shifts its expiry so that its remaining TTL is unchanged.
func (m *model) delay(t *modelTask, runAt task.Time) {
	left := t.ExpiresAt - m.now
	if t.State != task.Pending {
		left = t.ExpiresAt - max(m.now, t.RunAt)
	}
	if t.ExpiresAt != 0 && t.Token == 0 && left > 0 && m.level >= task.LevelCorrected {
		t.ExpiresAt = max(runAt, m.now) + left
	}
}

// milliseconds truncates a timeout to whole milliseconds, with a minimum of one.
func milliseconds(d task.Duration) task.Duration {
	const millisecond = second / 1000
	if d <= 0 {
		return 0
	}
	return max(d/millisecond*millisecond, millisecond)
}
