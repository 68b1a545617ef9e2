package task

import (
	"cmp"
	"slices"
)

// Updating a schedule (schedule.go) does not change the runs that it has already created. A task of
// such a run has drifted if the schedule would now create a different task for the same tick: one
// with another queue, kind or payload, or none at all.
//
// FirstDrift detects this. It finds the template that corresponds to a task, expands the template's
// placeholders for the task's tick, and compares the two.
//
// A tick is one occurrence of a schedule. A run is the task, workflow or batch that a tick creates.
// A template describes a task that each tick enqueues.

// Drift says how a task differs from the one that its schedule would create for the same tick now.
type Drift struct {
	ID ID
	// Removed is set if the schedule has no corresponding task. The other fields are then unset.
	Removed bool

	Kind     bool   // the kind differs
	Payload  bool   // the payload differs
	NewQueue string // empty if the queue is the same
}

// taskForm has the fields in which a task can drift, and ref, its name in a workflow.
type taskForm struct {
	ref, queue, kind string
	payload          payloadDigest
}

// FirstDrift returns how the first drifted task among ids differs from what the schedule would
// create now. The IDs are tasks of run, and those that are not live are ignored. The schedule may
// be a definition that is not stored.
func (v View) FirstDrift(schedule *Schedule, run *Run, ids []ID) (Drift, bool) {
	tick := tickRef{schedule: schedule.Name, nominal: run.Nominal}
	var currentForms map[taskForm]bool // built on demand, because that expands every template
	for _, id := range ids {
		slot := v.m.index.Get(id)
		if slot == 0 {
			continue
		}
		rec := v.m.tasks.At(slot)
		if v.wasAddedToBatch(rec, run) {
			continue
		}

		form := v.formOf(rec)
		template := v.templateFor(schedule, run, rec)
		drift := schedule.driftFrom(template, tick, form)
		if drift == (Drift{}) {
			continue
		}

		// A task without a name may match a template in another position.
		if form.ref == "" {
			if currentForms == nil {
				currentForms = schedule.formsAt(tick)
			}
			if currentForms[form] {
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
func (s *Schedule) driftFrom(template *NewTask, tick tickRef, form taskForm) Drift {
	if template == nil {
		return Drift{Removed: true}
	}

	digests := s.Policy.payloadDigests(template, tick)
	drift := Drift{
		Kind:    form.kind != template.Kind,
		Payload: !slices.Contains(digests, form.payload),
	}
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
	isWorkflow := s.Group != nil && s.Group.Kind == WorkflowGroup

	forms := map[taskForm]bool{}
	for i := range templates {
		template := &templates[i]
		form := taskForm{queue: template.Queue, kind: template.Kind}
		if isWorkflow {
			form.ref = template.Ref
		}
		for _, digest := range s.Policy.payloadDigests(template, tick) {
			form.payload = digest
			forms[form] = true
		}
	}
	return forms
}

// formOf returns the form of a live task.
func (v View) formOf(rec *record) taskForm {
	_, ref := v.m.membership(rec)
	return taskForm{
		ref:     ref,
		queue:   cmp.Or(v.m.coldOf(rec).origin, v.m.queueOf(rec).name), // a dead letter may have been moved
		kind:    v.m.kindOf(rec),
		payload: rec.payloadDigest(),
	}
}

// wasAddedToBatch reports whether a handler added a task to a run, so that it never had a template.
func (v View) wasAddedToBatch(rec *record, run *Run) bool {
	batch := v.m.batches.get(run.ID)
	return batch != nil && (rec.enqueued > batch.createdAt() || v.m.batchOf(rec) != run.ID)
}

// templateFor returns the template that corresponds to a task of a run, or nil. The tasks of a
// workflow correspond by ref, and those of a batch by position, if their number is the same.
func (v View) templateFor(schedule *Schedule, run *Run, rec *record) *NewTask {
	if schedule.Group == nil && run.Group == NoGroup {
		return &schedule.Template
	}
	if schedule.Group == nil || schedule.Group.Kind != run.Group {
		return nil
	}
	templates := schedule.Group.Tasks

	if run.Group == BatchGroup {
		if len(templates) != v.m.membersOf(run.ID) {
			return nil
		}
		position := int(rec.id - run.ID - 1) // the tasks' IDs follow the batch's; see makeGroup
		if position < 0 || position >= len(templates) {
			return nil
		}
		return &templates[position]
	}

	_, ref := v.m.membership(rec)
	for i := range templates {
		if templates[i].Ref == ref {
			return &templates[i]
		}
	}
	return nil
}
