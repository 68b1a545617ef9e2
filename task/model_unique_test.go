package task_test

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// This file has the model's rules for unique keys of other kinds, and for predecessors.

// modeAgainst returns the mode with which a new task meets the holder of its key.
func (m *model) modeAgainst(h modelHold, n task.NewTask) task.UniqueMode {
	kind := h.kind
	if holder, live := m.live[h.holder]; live {
		kind = &holder.Kind
	}
	if m.level >= task.LevelKeysHaveKinds && n.UniqueMode != task.UniqueDebounce && kind != nil && !isKindOf(*kind, n) {
		return task.UniqueReject
	}
	return n.UniqueMode
}

// isKindOf reports whether kind is the present or a former kind of a new task.
func isKindOf(kind string, n task.NewTask) bool {
	return kind == n.Kind || slices.Contains(n.FormerKinds, kind)
}

// replaces reports whether a new task cancels the live holder of its key, unless that is in progress.
func (m *model) replaces(holder *modelTask, n task.NewTask) bool {
	if n.UniqueMode != task.UniqueDebounce {
		return n.UniqueMode == task.UniqueReplace
	}
	isMember := holder.Workflow != 0 || holder.Batch != 0 || holder.joined || holder.SpawnedBy != 0
	isAwaited := m.hasChild(holder.ID) || len(m.liveWhere(func(other *modelTask) bool { return other.waitsFor(holder.ID) })) > 0
	asFormerKind := n
	asFormerKind.Kind = holder.Kind
	return holder.Kind != n.Kind && isKindOf(holder.Kind, n) && m.merges(holder, asFormerKind) &&
		!isMember && !isAwaited && len(holder.Journal.Entries) == 0
}

// rememberKind records the kind and the end of a task that leaves its key.
func (m *model) rememberKind(key modelKey, t *modelTask, incomplete bool) {
	if m.level >= task.LevelKeysHaveKinds {
		h := m.keys[key]
		h.kind = new(t.Kind)
		h.incomplete = incomplete
		h.countedBy = t.lastJoined
		h.creator = cmp.Or(m.batches[t.Batch], &modelBatch{}).creator
		m.keys[key] = h
	}
}

// yieldKey lets the live holder of a key continue without it.
func (m *model) yieldKey(key modelKey) {
	if h := m.keys[key]; m.owns(h.holder, key) {
		m.live[h.holder].keyless = true
	}
}

// releaseKey is called for a task that is about to end. Its key returns to its predecessor.
func (m *model) releaseKey(t *modelTask, as task.State) {
	key := modelKey{t.QueueNumber, t.UniqueKey}
	h := m.keys[key]
	if h.holder != t.ID || !m.owns(t.ID, key) {
		return
	}
	m.rememberKind(key, t, as != task.Completed)
	p, live := m.live[t.Predecessor]
	if live && p.State != task.DeadLetter && h.until <= m.now && key == (modelKey{p.QueueNumber, p.UniqueKey}) {
		p.keyless = false
		m.keys[key] = modelHold{holder: p.ID, until: p.EnqueuedAt + p.window}
	}
}

// follows reports whether a new task waits for the holder whose key it takes.
func (m *model) follows(holder *modelTask, n task.NewTask) bool {
	return m.level >= task.LevelPredecessors && n.UniqueMode == task.UniqueDebounce &&
		holder.State == task.Running && isKindOf(holder.Kind, n) && len(holder.Journal.Entries) == 0
}

func (m *model) importFollows(t task.ImportedTask) bool {
	q := m.queue(t.Queue)
	if q == nil || t.State != task.Blocked || t.Predecessor == t.ID {
		return false
	}
	key := modelKey{q.Number, t.UniqueKey}
	return m.keys[key].holder == t.Predecessor && m.owns(t.Predecessor, key) && isKindOf(m.live[t.Predecessor].Kind, t.NewTask)
}

// follow makes a task wait for a predecessor that is not one of its parents.
func (t *modelTask) follow(predecessor task.ID) {
	if !slices.ContainsFunc(t.Parents, func(e task.Edge) bool { return e.Parent == predecessor }) {
		t.Predecessor = predecessor
	}
}

func (m *model) predecessorEnded(t *modelTask) {
	t.Predecessor = 0
	if len(t.DependsOn) > 0 {
		return
	}
	m.toWaiting(t, t.RunAt)
	if len(t.Parents) > 0 {
		m.markBegun(t)
	}
}

// overtaken reports whether a task that fails is cancelled, because only its successor waits for it.
func (m *model) overtaken(t *modelTask) bool {
	if t.Workflow != 0 || t.Batch != 0 || t.joined || t.SpawnedBy != 0 || len(t.Journal.Entries) > 0 {
		return false
	}
	waiting := m.liveWhere(func(other *modelTask) bool { return other.waitsFor(t.ID) })
	return len(waiting) == 1 && waiting[0].Predecessor == t.ID && m.owns(waiting[0].ID, modelKey{t.QueueNumber, t.UniqueKey})
}

// mustReport reports whether an overtaken task that has failed becomes a dead letter.
func (m *model) mustReport(t *modelTask, cause task.Cause) bool {
	return m.level >= rerunLevel && (cause == task.CausePermanent || t.seriesFailures+int(t.Failures) >= int(t.MaxAttempts))
}

// giveWay cancels an overtaken task, whose successor continues its series.
func (m *model) giveWay(t *modelTask) {
	if m.level >= rerunLevel {
		successor := m.live[m.keys[modelKey{t.QueueNumber, t.UniqueKey}].holder]
		successor.seriesFailures = cmp.Or(t.seriesFailures+int(t.Failures), successor.seriesFailures)
	}
	m.toHistory(t, task.Cancelled, task.ReasonReplaced)
}

// windowOf returns the window with which a new task takes a key. A debounce shortens no open window.
func (m *model) windowOf(key modelKey, n task.NewTask) task.Duration {
	if m.level < rerunLevel || n.UniqueMode != task.UniqueDebounce {
		return n.UniqueWindow
	}
	return max(n.UniqueWindow, m.keys[key].until-m.now)
}

// debounceRunning draws a debounce that meets a running task, which few other enqueues do.
func (r random) debounceRunning() task.Command {
	n := r.newTask()
	holder, live := r.m.live[r.id("debounced", task.Running)]
	if live && holder.UniqueKey != "" && r.m.level >= task.LevelPredecessors {
		n.Queue = holder.Queue
		n.Kind = holder.Kind
		n.UniqueKey = holder.UniqueKey
		n.UniqueMode = task.UniqueDebounce
	}
	return &task.Enqueue{Tasks: []task.NewTask{n}}
}

// follow sometimes gives an imported task a predecessor.
func (r random) follow(t *task.ImportedTask) {
	if r.m.level < task.LevelPredecessors || r.number("follows", 0, 3) > 0 {
		return
	}
	t.Predecessor = r.id("predecessor", task.Pending, task.Running)
	if p, live := r.m.live[t.Predecessor]; live && p.UniqueKey != "" {
		t.State = task.Blocked
		t.Queue = p.Queue
		t.UniqueKey = p.UniqueKey
	}
}
