package task

import (
	"bytes"
	"hash/crc32"
	"slices"
)

// Storing a schedule does not change the runs that it has already created. This file compares their
// tasks with the current definition.

// payloadDigest stands for a payload in comparisons, because a task's payload may be on disk.
type payloadDigest struct{ length, sum uint32 }

func (r *record) payloadDigest() payloadDigest { return payloadDigest{r.payloadLen, r.payloadSum} }

// payloadDigests returns the digests of the payloads that a template can give a tick.
func (p *SchedulePolicy) payloadDigests(template *NewTask, tick tickRef) []payloadDigest {
	offsets := []ZoneOffset{0}
	if bytes.Contains(template.Payload, []byte(PlaceholderDate)) { // the tick's offset is not stored; these produce every possible date
		offsets = []ZoneOffset{-maxZoneOffset, 0, maxZoneOffset}
	}
	var digests []payloadDigest
	for _, offset := range offsets {
		t := *template
		p.Expand(&t, tick.schedule, tick.nominal, offset)
		digests = append(digests, payloadDigest{uint32(len(t.Payload)), crc32.Checksum(t.Payload, castagnoli)})
	}
	return digests
}

// Drift says how a task differs from the one that its schedule would create for the same tick now.
type Drift struct {
	ID ID
	// Removed is set if the schedule has no corresponding task. The other fields are then unset.
	Removed       bool
	Kind, Payload bool
	NewQueue      string // empty if the queue is the same
}

// taskForm has the fields in which a task can drift, and its name in a workflow.
type taskForm struct {
	ref, queue, kind string
	payload          payloadDigest
}

// FirstDrift returns the first of some live tasks of a run that s would not create now. s may be a
// definition that is not stored.
func (m *Machine) FirstDrift(s *Schedule, run *Run, ids []ID) (Drift, bool) {
	tick := tickRef{schedule: s.Name, nominal: run.Nominal}
	var current map[taskForm]bool // built on demand, because that expands every template
	for _, id := range ids {
		slot := m.index.get(id)
		if slot == 0 {
			continue
		}
		r := m.tasks.at(slot)
		if m.wasAddedToBatch(r, run) {
			continue
		}
		form := m.formOf(r)
		drift := s.driftFrom(m.templateFor(s, run, r), tick, form)
		if drift == (Drift{}) {
			continue
		}
		if form.ref == "" { // a task without a name may match a template in another position
			if current == nil {
				current = s.formsAt(tick)
			}
			if current[form] {
				continue
			}
		}
		drift.ID = id
		return drift, true
	}
	return Drift{}, false
}

// driftFrom compares a task with its template, which may be nil. The result has no ID, and is zero
// if they match.
func (s *Schedule) driftFrom(template *NewTask, tick tickRef, form taskForm) (drift Drift) {
	if template == nil {
		return Drift{Removed: true}
	}
	drift.Kind = form.kind != template.Kind
	drift.Payload = !slices.Contains(s.Policy.payloadDigests(template, tick), form.payload)
	if form.queue != template.Queue {
		drift.NewQueue = template.Queue
	}
	return drift
}

// formsAt returns the forms of all tasks of a tick. They are a set, so that the order of a batch's
// tasks does not matter.
func (s *Schedule) formsAt(tick tickRef) map[taskForm]bool {
	templates := []NewTask{s.Template}
	if s.Group != nil {
		templates = s.Group.Tasks
	}
	forms := map[taskForm]bool{}
	for i := range templates {
		t := &templates[i]
		form := taskForm{queue: t.Queue, kind: t.Kind}
		if s.Group != nil && s.Group.Kind == WorkflowGroup {
			form.ref = t.Ref
		}
		for _, digest := range s.Policy.payloadDigests(t, tick) {
			form.payload = digest
			forms[form] = true
		}
	}
	return forms
}

func (m *Machine) formOf(r *record) taskForm {
	_, ref := m.membership(r)
	return taskForm{
		ref:     ref,
		queue:   first(m.coldOf(r).origin, m.queueOf(r).name), // a dead letter may have been moved
		kind:    m.kindOf(r),
		payload: r.payloadDigest(),
	}
}

// wasAddedToBatch reports whether a handler added a task to a run, so that it never had a template.
func (m *Machine) wasAddedToBatch(r *record, run *Run) bool {
	batch := m.batches.byID[run.ID]
	return batch != nil && r.enqueued > batch.created
}

// templateFor returns the template that corresponds to a task of a run, or nil. The tasks of a
// workflow correspond by ref, and those of a batch by position, if their number is the same.
func (m *Machine) templateFor(s *Schedule, run *Run, r *record) *NewTask {
	if s.Group == nil && run.Group == NoGroup {
		return &s.Template
	}
	if s.Group == nil || s.Group.Kind != run.Group {
		return nil
	}
	templates := s.Group.Tasks
	if run.Group == BatchGroup {
		position := int(r.id - run.ID - 1)
		if len(templates) != m.membersOf(run.ID) || position < 0 || position >= len(templates) {
			return nil
		}
		return &templates[position]
	}
	_, ref := m.membership(r)
	for i := range templates {
		if templates[i].Ref == ref {
			return &templates[i]
		}
	}
	return nil
}
