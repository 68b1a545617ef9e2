package permit

import (
	"context"
	"slices"
	"strconv"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// references are the resources of a request whose queues must be looked up.
type references struct {
	tasks   []task.ID
	parents []task.ID
	batches []task.ID
	other   []check

	wholeBatches []task.ID // batches, including their unfinished tasks
}

// accepts reports whether the right allows a reference to a resource ID. An unassigned ID is
// denied, because it could be assigned to another team's resource before a command is applied. An
// assigned ID whose resource is gone is harmless, because IDs are never reused. It is left to the
// handler, so that a retried deletion gets its recorded response and one expired parent does not
// fail the other tasks of a request.
func (r Right) accepts(v *raftfsm.View, id task.ID, exists, covered bool) bool {
	return (exists && covered) || (!exists && v.Assigned(id)) || r.covers(AllQueues)
}

// check resolves and authorizes one reference.
type check func(*raftfsm.View) error

func (r *references) add(c check) { r.other = append(r.other, c) }

// authorize resolves all references that earlier steps of the request have not.
func (p *Permit) authorize(ctx context.Context, r *references) error {
	for _, id := range r.wholeBatches {
		if err := p.wholeBatch(ctx, id); err != nil {
			return err
		}
	}
	tasks := distinct(r.tasks, p.tasks)
	parents := distinct(r.parents, nil)
	batches := distinct(r.batches, nil)
	if len(tasks)+len(parents)+len(batches)+len(r.other) == 0 {
		return nil
	}
	checks := append([]check{
		p.tasksCheck(p.Method, tasks),
		p.tasksCheck(p.Read, parents), // a child receives its parents' results
		p.batchesCheck(batches),
	}, r.other...)
	err := p.resolve(ctx, func(v *raftfsm.View) error {
		for _, c := range checks {
			if err := c(v); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if p.tasks == nil {
		p.tasks = map[task.ID]bool{}
	}
	for _, id := range tasks {
		p.tasks[id] = true
	}
	return nil
}

// distinct returns the IDs that are not in except, each once.
func distinct(ids []task.ID, except map[task.ID]bool) []task.ID {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id task.ID) bool { return except[id] })
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (p *Permit) tasksCheck(r Right, ids []task.ID) check {
	return func(v *raftfsm.View) error {
		for _, id := range ids {
			queue, err := queueOf(v, id)
			if err != nil {
				return err
			}
			if !r.accepts(v, id, queue != "", r.covers(queue)) {
				return p.denyResource(r, "task", id)
			}
		}
		return nil
	}
}

func (p *Permit) batchesCheck(ids []task.ID) check {
	return func(v *raftfsm.View) error {
		for _, id := range ids {
			if b, ok := v.Batch(id); !p.Method.accepts(v, id, ok, p.reachesBatch(v, &b)) {
				return p.denyResource(p.Method, "batch", id)
			}
		}
		return nil
	}
}

func (p *Permit) workflowCheck(id task.ID) check {
	return func(v *raftfsm.View) error {
		w, ok := v.Workflow(id)
		if covered, err := p.reachesWorkflow(v, &w); err != nil || p.Method.accepts(v, id, ok, covered) {
			return err
		}
		return p.denyResource(p.Method, "workflow", id)
	}
}

func (p *Permit) operationCheck(id task.ID) check {
	return func(v *raftfsm.View) error {
		if op, ok := v.Operation(id); !p.Method.accepts(v, id, ok, p.CoversOperation(&op)) {
			return p.denyResource(p.Method, "operation", id)
		}
		return nil
	}
}

// scheduleCheck accepts an unused name. The schedule service serializes the writes to a name, so
// that it is still unused when the command is applied.
func (p *Permit) scheduleCheck(name string) check {
	return func(v *raftfsm.View) error {
		if s, ok := v.Schedule(name); ok && !p.Covers(s.Queues()...) {
			return p.denyResource(p.Method, "schedule", strconv.Quote(name))
		}
		return nil
	}
}

func (p *Permit) sessionCheck(id uint64) check {
	return func(v *raftfsm.View) error {
		if s, ok := v.Session(id); (ok && !p.CoversSession(&s)) || (!ok && !v.SessionAssigned(id)) {
			return p.denyResource(p.Method, "worker session", id)
		}
		return nil
	}
}

// leaseCheck rejects a missing task with the worker protocol's own error, because workers stop when
// they are denied.
func (p *Permit) leaseCheck(id task.ID) check {
	return func(v *raftfsm.View) error {
		if queue := v.LiveQueue(id); queue != "" && p.Method.covers(queue) { // without copying the payload
			return nil
		}
		switch t, ok, err := v.Task(id); {
		case err != nil:
			return err
		case !ok:
			return &fault.Task{ID: id, Code: task.NotLive}
		case !p.CoversLease(&t):
			return p.denyResource(p.Method, "task", id)
		}
		return nil
	}
}
