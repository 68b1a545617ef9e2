package permit

import (
	"context"
	"slices"
	"strconv"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// A Permit holds the caller's rights for one request. Each Right is one kind of access to the
// queues that match its patterns; it is said to cover those queues. Permit.Method is the right that
// the requested method needs.
//
// A queue that a command names can be checked against the caller's patterns at once. A reference,
// such as a task ID or the name of a schedule, must first be resolved to its queues in the state.
//
// The references of a request's commands are collected (command.go), and authorize then checks them
// together in one read. The functions whose names end in Check build the check for each kind of
// resource.

// references are the resources of a request whose queues must be looked up.
type references struct {
	tasks   []task.ID
	parents []task.ID // tasks that new tasks depend on
	batches []task.ID
	other   []check // for all other kinds of resource

	wholeBatches []task.ID // batches, including their unfinished tasks
}

// accepts reports whether the right allows a reference to a resource ID. exists says that the
// resource is in the state, and covered that the right covers its queues. A right on all queues
// allows any ID.
//
// For other rights, an unassigned ID is denied, because it could be assigned to another team's
// resource before a command is applied. An assigned ID whose resource is gone is harmless, because
// IDs are never reused. Such an ID is accepted and left to the handler, so that a retried deletion
// gets its recorded response and one expired parent does not fail the other tasks of a request.
func (r Right) accepts(v *raftfsm.View, id task.ID, exists, covered bool) bool {
	if exists && covered {
		return true
	}
	if !exists && v.Assigned(id) {
		return true
	}
	return r.covers(AllQueues)
}

// check resolves and authorizes one reference.
type check func(*raftfsm.View) error

func (r *references) add(c check) { r.other = append(r.other, c) }

// authorize resolves all references that earlier steps of the request have not resolved, and
// returns an error unless the caller has the rights for all of them.
func (p *Permit) authorize(ctx context.Context, refs *references) error {
	// A whole batch can take several reads, so it is checked separately.
	for _, id := range refs.wholeBatches {
		if err := p.wholeBatch(ctx, id); err != nil {
			return err
		}
	}

	tasks := distinct(refs.tasks, p.tasks)
	parents := distinct(refs.parents, nil)
	batches := distinct(refs.batches, nil)
	if len(tasks)+len(parents)+len(batches)+len(refs.other) == 0 {
		return nil
	}

	checks := []check{
		p.tasksCheck(p.Method, tasks),
		p.tasksCheck(p.Read, parents), // a child receives its parents' results
		p.batchesCheck(batches),
	}
	checks = append(checks, refs.other...)
	if err := p.resolve(ctx, allChecks(checks)); err != nil {
		return err
	}

	// Later steps of the request need not resolve these tasks again.
	if p.tasks == nil {
		p.tasks = map[task.ID]bool{}
	}
	for _, id := range tasks {
		p.tasks[id] = true
	}
	return nil
}

// allChecks returns a check that runs checks in order, up to the first that fails.
func allChecks(checks []check) check {
	return func(v *raftfsm.View) error {
		for _, check := range checks {
			if err := check(v); err != nil {
				return err
			}
		}
		return nil
	}
}

// distinct returns the IDs that are not in except, each once.
func distinct(ids []task.ID, except map[task.ID]bool) []task.ID {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id task.ID) bool { return except[id] })
	slices.Sort(ids)
	return slices.Compact(ids)
}

// tasksCheck requires a right on the queue of each task.
func (p *Permit) tasksCheck(right Right, ids []task.ID) check {
	return func(v *raftfsm.View) error {
		for _, id := range ids {
			queue, err := queueOf(v, id)
			if err != nil {
				return err
			}
			exists := queue != ""
			if !right.accepts(v, id, exists, right.covers(queue)) {
				return p.denyResource(right, "task", id)
			}
		}
		return nil
	}
}

// batchesCheck requires the method's right on the batches themselves. Their tasks are checked
// separately, by wholeBatch.
func (p *Permit) batchesCheck(ids []task.ID) check {
	return func(v *raftfsm.View) error {
		for _, id := range ids {
			batch, exists := v.Batch(id)
			if !p.Method.accepts(v, id, exists, p.reachesBatch(v, &batch)) {
				return p.denyResource(p.Method, "batch", id)
			}
		}
		return nil
	}
}

func (p *Permit) workflowCheck(id task.ID) check {
	return func(v *raftfsm.View) error {
		workflow, exists := v.Workflow(id)
		covered, err := p.reachesWorkflow(v, &workflow)
		if err != nil {
			return err
		}
		if !p.Method.accepts(v, id, exists, covered) {
			return p.denyResource(p.Method, "workflow", id)
		}
		return nil
	}
}

func (p *Permit) operationCheck(id task.ID) check {
	return func(v *raftfsm.View) error {
		operation, exists := v.Operation(id)
		if !p.Method.accepts(v, id, exists, p.CoversOperation(&operation)) {
			return p.denyResource(p.Method, "operation", id)
		}
		return nil
	}
}

// scheduleCheck requires the method's right on the queues of a schedule, but accepts an unused
// name. The schedule service serializes the writes to a name, so that the name is still unused when
// the command is applied.
func (p *Permit) scheduleCheck(name string) check {
	return func(v *raftfsm.View) error {
		schedule, exists := v.Schedule(name)
		if exists && !p.Covers(schedule.Queues()...) {
			return p.denyResource(p.Method, "schedule", strconv.Quote(name))
		}
		return nil
	}
}

// sessionCheck accepts a session that has ended, but not an ID that has yet to be assigned, because
// another team's session could get that ID before the command is applied.
func (p *Permit) sessionCheck(id uint64) check {
	return func(v *raftfsm.View) error {
		session, open := v.Session(id)
		if open && p.CoversSession(&session) {
			return nil
		}
		if !open && v.SessionAssigned(id) {
			return nil
		}
		return p.denyResource(p.Method, "worker session", id)
	}
}

// leaseCheck authorizes a worker's reference to a leased task. It rejects a missing task with
// task.NotLive instead of a denial, because workers stop when they are denied.
func (p *Permit) leaseCheck(id task.ID) check {
	return func(v *raftfsm.View) error {
		// The usual case needs only the queue, which avoids a copy of the payload.
		if queue := v.LiveQueue(id); queue != "" && p.Method.covers(queue) {
			return nil
		}

		found, exists, err := v.Task(id)
		switch {
		case err != nil:
			return err
		case !exists:
			return &fault.Task{ID: id, Code: task.NotLive}
		case !p.CoversLease(&found):
			return p.denyResource(p.Method, "task", id)
		}
		return nil
	}
}
