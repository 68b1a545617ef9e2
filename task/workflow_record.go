package task

import (
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// workflowRecords is the row of KindWorkflow in recordKinds.
var workflowRecords = recordKind{
	load: func(l *Loader, key, value []byte) error {
		return l.m.workflows.load(l.m, ID(storedID(key)), value)
	},
	encode:    encodeWorkflow,
	hashes:    func(m *Machine) *hashSum { return &m.workflows.hashes },
	busy:      func(m *Machine) bool { return len(m.workflows.cancelling) > 0 },
	footprint: func(m *Machine) Footprint { return m.workflows.footprint() },
	rewind: rewindByID(
		rewindWorkflows,
		func(m *Machine) map[ID]*workflow { return m.workflows.byID },
		(*workflow).rewind,
	),
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.workflows.byID)
		container.ShrinkSlice(s, &m.workflows.order)
		container.ShrinkSlice(s, &m.workflows.finished.heap)
	},
	checks: []func(*checker){(*checker).workflows, (*checker).workflowEviction},
}

// encodeWorkflow encodes a workflow. Its tasks have their own records.
func encodeWorkflow(m *Machine, b []byte, k recordKey) []byte {
	if w := m.workflows.byID[ID(k.id)]; w != nil {
		return w.append(b)
	}
	return nil
}

func (w *workflow) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = wire.AppendBytes(b, w.name)
	b = wire.AppendUint(b, uint64(w.members))
	b = wire.AppendInt(b, w.created)
	b = wire.AppendInt(b, w.ended)
	for _, n := range w.totals() {
		b = wire.AppendUint(b, *n)
	}
	b = wire.AppendBool(b, w.cancelled)
	b = wire.AppendUint(b, uint64(w.cursor))
	if len(w.queues)+len(w.compensated) > 0 {
		b = wire.AppendNames(b, w.queues)
	}
	if len(w.compensated) > 0 {
		b = appendIDs(b, w.compensated)
	}
	return b
}

// totals returns pointers to the counts in their encoding order.
func (w *workflow) totals() []*uint64 {
	c := &w.counts
	return []*uint64{&c.Waiting, &c.Running, &c.Completed, &c.Cancelled, &c.DeadLetter, &c.Deleted}
}

func (w *workflow) HashNow(m *Machine) uint64 {
	m.scratch = w.append(m.scratch[:0])
	return statehash.Of(uint64(w.id), m.scratch)
}

// load loads a workflow from the state file.
func (t *workflowTable) load(m *Machine, id ID, b []byte) error {
	r := newReader(b)
	version := r.Byte()
	w := &workflow{
		id:      id,
		name:    strings.Clone(r.Text()),
		members: uint32(r.UintMax(MaxGraphTasks)),
		created: r.Int(),
		ended:   r.Int(),
	}
	for _, n := range w.totals() {
		*n = r.UintMax(MaxGraphTasks)
	}
	w.cancelled = r.Bool()
	w.cursor = ID(r.Uint())
	if r.Len() > 0 {
		w.queues = cloneNames(r.Names())
		if len(w.queues) == 0 && r.Len() == 0 {
			r.Fail()
		}
	}
	if r.Len() > 0 {
		w.compensated = r.ids()
		if len(w.compensated) == 0 {
			r.Fail()
		}
	}
	if r.Done() != nil || version != recordVersion {
		return wire.ErrCorrupt
	}

	last := w.endID()
	validIDs := id != 0 && id <= last && last <= m.nextID
	validCounts := w.counts.Total() == uint64(w.members)
	validEnd := (w.ended != 0) == (w.counts.live() == 0)
	validCursor := w.cursor == 0 || (id < w.cursor && w.cursor <= last)
	if !validIDs || !validCounts || !validEnd || !validCursor {
		return wire.ErrCorrupt
	}
	t.add(w)
	w.touch(m)
	if w.ended != 0 {
		w.armRemoval(m)
	}
	return nil
}

// enroll counts a loaded task in its workflow. It returns false if the workflow is missing or does
// not include the task.
func (t *workflowTable) enroll(r *record, c *cold) bool {
	if c.workflow == 0 {
		return true
	}
	r.flags |= flagWorkflow
	w := t.byID[c.workflow]
	if w == nil || r.id < w.id || r.id >= w.endID() {
		return false
	}
	*w.loaded.of(r.state)++
	return true
}

// matchesLoadedTasks reports whether the counts of the loaded workflows match their tasks.
func (t *workflowTable) matchesLoadedTasks() bool {
	for _, w := range t.byID {
		if w.counts.withLive(w.loaded) != w.counts {
			return false
		}
	}
	return true
}

// repairWorkflows counts the lost tasks of each workflow as deleted, which may end the workflow.
func (l *Loader) repairWorkflows() {
	m := l.m
	for _, id := range sortedKeys(m.workflows.byID) {
		workflow := m.workflows.byID[id]
		counts := workflow.counts.withLive(workflow.loaded)
		if counts == workflow.counts {
			continue
		}
		l.repair.note("workflow %v has lost tasks, which count as deleted", id)

		// The deleted tasks are the members that no other count includes.
		members := uint64(workflow.members)
		counts.Deleted = 0
		counts.Deleted = members - min(members, counts.Total())
		workflow.counts = counts

		if counts.live() == 0 && workflow.ended == 0 {
			workflow.ended = m.now
			workflow.armRemoval(m)
		}
		m.workflows.hashes.Changed(workflow)
		l.repair.markChanged(KindWorkflow, uint64(id))
	}
}
