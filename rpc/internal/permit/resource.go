package permit

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// Queue authorizes the method on each queue. The empty name means all queues.
func (p *Permit) Queue(names ...string) error {
	if p == nil {
		return nil
	}
	for _, name := range names {
		if err := p.checkQueue(p.Method, name); err != nil {
			return p.decide(err)
		}
	}
	return p.decide(nil)
}

// Scope returns the queue patterns to which the handler must restrict its response; nil means all
// queues.
func (p *Permit) Scope() []string {
	if p == nil {
		return nil
	}
	p.consulted.Store(true)
	if p.Method.covers(AllQueues) {
		return nil
	}
	return append([]string{}, p.Method.Patterns...) // never nil
}

// Search authorizes a search in one queue, or in all of the caller's queues if the name is empty,
// and returns its Scope. A filter on task contents would reveal them through its matches, so it
// requires the right to read them. A text search skips the contents that the caller may not read.
func (p *Permit) Search(queue string, f *filter.Filter) ([]string, error) {
	if p == nil {
		return nil, nil
	}
	searched := p.Method.Patterns
	if queue != "" {
		if err := p.Queue(queue); err != nil {
			return nil, err
		}
		searched = []string{queue}
	}
	if !p.Read.coversAll(searched) {
		f.RestrictSearch(p.Reads)
	}
	if f.ReadsContents() && !p.Read.coversAll(searched) {
		return nil, p.decide(p.deny(p.Read, strings.Join(searched, ", ")+", which a filter on payload or error requires"))
	}
	return p.Scope(), nil
}

// Covers reports whether the method is allowed on all the queues. Like the other Covers methods it
// only selects the elements of a response; it neither authorizes nor denies the request.
func (p *Permit) Covers(queues ...string) bool { return p == nil || p.Method.coversAll(queues) }

// Views reports whether the caller may see the tasks of a queue, regardless of the method.
func (p *Permit) Views(queue string) bool { return p == nil || p.View.covers(queue) }

// Reads reports whether the caller may see the contents of a queue's tasks.
func (p *Permit) Reads(queue string) bool { return p == nil || p.Read.covers(queue) }

// Task authorizes the method on a task. Like the methods for other resources, it takes the view
// from which the handler reads.
func (p *Permit) Task(v *raftfsm.View, id task.ID) error {
	if p == nil {
		return nil
	}
	return p.decide(p.tasksCheck(p.Method, []task.ID{id})(v))
}

// Tasks authorizes the method on tasks that the handler does not read itself.
func (p *Permit) Tasks(ctx context.Context, ids []task.ID) error {
	if p == nil {
		return nil
	}
	return p.decide(p.authorize(ctx, &references{tasks: ids}))
}

// CoversLease reports whether a worker may learn the state of a task. A failed task may have moved
// to a dead letter queue.
func (p *Permit) CoversLease(t *task.Task) bool {
	return p == nil || p.Method.covers(t.Queue) || (t.OriginQueue != "" && p.Method.covers(t.OriginQueue))
}

// Schedule authorizes the method on a schedule.
func (p *Permit) Schedule(v *raftfsm.View, name string) error {
	if p == nil {
		return nil
	}
	return p.decide(p.scheduleCheck(name)(v))
}

// Operation authorizes the method on a bulk operation.
func (p *Permit) Operation(v *raftfsm.View, id task.ID) error {
	if p == nil {
		return nil
	}
	return p.decide(p.operationCheck(id)(v))
}

// CoversOperation reports whether the method is allowed on a bulk operation.
func (p *Permit) CoversOperation(op *task.Operation) bool {
	if op.Queue == "" {
		return p.Covers(AllQueues)
	}
	return p.Covers(op.Queue)
}

// Session authorizes the method on an open worker session. A missing session is reported as expired
// instead: workers rely on that error to open a new one.
func (p *Permit) Session(s *task.Session) error {
	if p == nil {
		return nil
	}
	if !p.CoversSession(s) {
		return p.decide(p.denyResource(p.Method, "worker session", s.ID))
	}
	return p.decide(nil)
}

// Sessions returns the worker sessions on which the method is allowed.
func (p *Permit) Sessions(v *raftfsm.View) []task.Session {
	if p.Scope() == nil {
		return v.Sessions()
	}
	return slices.DeleteFunc(v.Sessions(), func(s task.Session) bool { return !p.CoversSession(&s) })
}

// LabeledSessions returns those of Sessions that have a label whose value starts with prefix, or
// all of them if it is empty. Every worker of a fleet may ask for a few sessions, so the others are
// not copied.
func (p *Permit) LabeledSessions(v *raftfsm.View, prefix string) []task.Session {
	if prefix == "" {
		return p.Sessions(v)
	}

	coversAll := p.Scope() == nil
	hasPrefix := func(label task.Label) bool { return strings.HasPrefix(label.Value, prefix) }
	var found []task.Session
	for borrowed := range v.EachSession() {
		if slices.ContainsFunc(borrowed.Labels, hasPrefix) && (coversAll || p.CoversSession(borrowed)) {
			session, _ := v.Session(borrowed.ID)
			found = append(found, session)
		}
	}
	slices.SortFunc(found, func(a, b task.Session) int { return cmp.Compare(a.ID, b.ID) })
	return found
}

// CoversSession reports whether the method is allowed on every queue that a session serves.
func (p *Permit) CoversSession(s *task.Session) bool {
	foreign := func(q task.QueueWeight) bool { return !p.Method.covers(q.Queue) }
	return p == nil || (len(s.Queues) > 0 && !slices.ContainsFunc(s.Queues, foreign))
}

// Workflow authorizes the method on a workflow.
func (p *Permit) Workflow(v *raftfsm.View, id task.ID) error {
	if p == nil {
		return nil
	}
	return p.decide(p.workflowCheck(id)(v))
}

// CoversWorkflow reports whether a workflow is listed for the caller. It uses the recorded queues
// if there are any, because reading the tasks of a page of workflows would block the state machine.
func (p *Permit) CoversWorkflow(v *raftfsm.View, w *task.Workflow) (bool, error) {
	if queues := v.WorkflowQueues(w.ID); len(queues) > 0 {
		return p.Covers(queues...), nil
	}
	return p.reachesWorkflow(v, w)
}

// reachesWorkflow reports whether the method is allowed on all remaining tasks of a workflow or, if
// none remain, on the queues in which they were created.
func (p *Permit) reachesWorkflow(v *raftfsm.View, w *task.Workflow) (bool, error) {
	if p.Covers(AllQueues) {
		return true, nil
	}
	found := false
	for id := w.ID; id < w.ID+task.ID(w.Tasks); id++ {
		queue, err := queueOf(v, id)
		if err != nil || (queue != "" && !p.Method.covers(queue)) {
			return false, err
		}
		found = found || queue != ""
	}
	return found || p.Covers(v.WorkflowQueues(w.ID)...), nil
}

// queueOf returns the queue of a live or finished task, or "" if there is no such task.
func queueOf(v *raftfsm.View, id task.ID) (string, error) {
	if queue := v.LiveQueue(id); queue != "" {
		return queue, nil
	}
	t, _, err := v.Task(id)
	return t.Queue, err
}
