package permit

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// This file authorizes writes. Package node passes each command to Permit.Commands before
// proposing it, so a handler cannot forget the check.
//
// Rights are granted on queues, but many commands name a task, batch or schedule instead.
// Authorization therefore has two steps:
//
//  1. collect checks the queues that a command names, and gathers its other resources in a
//     references value. Methods whose names end in Check, such as scheduleCheck, return a
//     function for the second step.
//  2. authorize (references.go) looks up the queues of those resources in the replicated state,
//     and checks them.
//
// Most checks use p.Method, the queues on which the caller may use the requested method. An
// enqueue needs p.Produce, and also p.Link if the new task changes or depends on other tasks.

// Commands authorizes commands that are about to be proposed, and returns an error unless the
// caller may propose them all. It reads the state only if they name resources other than queues.
func (p *Permit) Commands(ctx context.Context, commands ...task.Command) error {
	if p == nil { // the caller is unrestricted
		return nil
	}
	if denial := p.denial.Load(); denial != nil {
		return *denial // an earlier denial of this request is final
	}

	var refs references
	for _, c := range commands {
		if err := p.collect(&refs, c); err != nil {
			return p.decide(err)
		}
	}
	err := p.authorize(ctx, &refs)
	return p.decide(err)
}

// collect checks the queues that a command names. It adds the other resources, such as tasks
// and schedules, to refs, because their queues must be looked up in the state.
//
// Invariant: a command without a case is denied, so a new command is closed to restricted
// callers until it is listed here.
func (p *Permit) collect(refs *references, command task.Command) error {
	switch c := command.(type) {
	case *task.Request: // a wrapper that adds a request ID
		return p.collect(refs, c.Command)

	// Tasks.
	case *task.Enqueue:
		return p.collectNewTasks(refs, c.Tasks)
	case *task.EnqueueGraph:
		return p.collectNewTasks(refs, c.Tasks)
	case *task.Replace:
		refs.tasks = append(refs.tasks, c.ID)
		return p.collectNewTask(refs, &c.Task)
	case *task.Correct:
		refs.tasks = append(refs.tasks, c.ID)
		refs.add(p.correctionCheck(c)) // the queues that the corrected task will reach
	case *task.Move:
		refs.tasks = append(refs.tasks, c.IDs...)
		return p.checkQueue(p.Method, c.Queue)
	case *task.Cancel:
		refs.tasks = append(refs.tasks, c.IDs...)
	case *task.Retry:
		refs.tasks = append(refs.tasks, c.IDs...)
	case *task.Reset:
		refs.tasks = append(refs.tasks, c.IDs...)
	case *task.ResetQuiet:
		refs.tasks = append(refs.tasks, c.IDs...)
	case *task.Reschedule:
		refs.tasks = append(refs.tasks, c.ID)
	case *task.Delete:
		refs.tasks = append(refs.tasks, c.IDs...)
	case *task.DeleteFinished:
		for _, r := range c.Refs {
			refs.tasks = append(refs.tasks, r.ID)
		}

	// Workflows, batches and bulk operations.
	case *task.CancelWorkflow:
		refs.add(p.workflowCheck(c.ID))
	case *task.CreateBatch:
		return p.collectCallbacks(refs, c.Callbacks[:])
	case *task.CloseBatch:
		refs.batches = append(refs.batches, c.ID)
	case *task.CancelBatch:
		refs.wholeBatches = append(refs.wholeBatches, c.ID) // the batch and its unfinished tasks
	case *task.StartOperation:
		return p.checkQueue(p.Method, c.Plan.Queue)
	case *task.AbortOperation:
		refs.add(p.operationCheck(c.ID))

	// Queues.
	case *task.SetQueue:
		return p.checkQueueSettings(c)
	case *task.SetQueueMode:
		return p.checkQueue(p.Method, c.Queue)
	case *task.HoldTasks:
		return p.checkQueue(p.Method, c.Queue)
	case *task.LiftHold:
		return p.checkQueue(p.Method, c.Queue)
	case *task.SetKeyLimits:
		return p.checkQueue(p.Method, c.Queue)
	case *task.PurgeQueue:
		return p.checkQueue(p.Method, c.Queue)
	case *task.DeleteQueue:
		return p.checkQueue(p.Method, c.Queue)

	// Schedules.
	case *task.PutSchedule:
		return p.collectSchedule(refs, c)
	case *task.DeleteSchedule:
		refs.add(p.scheduleCheck(c.Name))
	case *task.SetSchedulePaused:
		refs.add(p.scheduleCheck(c.Name))
	case *task.AcknowledgeSchedule:
		refs.add(p.scheduleCheck(c.Name))
	case *task.TriggerSchedule:
		refs.add(p.scheduleCheck(c.Name))
	case *task.BackfillSchedule:
		refs.add(p.scheduleCheck(c.Name))

	// Workers.
	case *task.OpenSession:
		for _, q := range c.Queues {
			if err := p.checkQueue(p.Method, q.Queue); err != nil {
				return err
			}
		}
	case *task.CloseSession:
		refs.add(p.sessionCheck(c.Session))
	case *task.DrainSession:
		refs.add(p.sessionCheck(c.Session))
	case *task.Finish:
		for i := range c.Outcomes {
			refs.add(p.leaseCheck(c.Outcomes[i].ID))
		}

	// Durable steps.
	case *task.WriteJournal:
		return p.collectJournalWrites(refs, c)
	case *task.Signal:
		return p.collectSignal(refs, c)
	case *task.Rewind:
		refs.tasks = append(refs.tasks, c.ID)
		refs.add(p.rewindCheck(c)) // the queues in which the task and its children run
	case *task.CompleteStep:
		refs.tasks = append(refs.tasks, c.ID)
		refs.add(p.inputCheck(c.ID)) // the queue in which a handler receives the step's result

	default:
		return p.deny(p.Method, "all queues")
	}
	return nil
}

// checkQueueSettings checks a queue and its dead-letter queue. The caller must be allowed to
// enqueue to the latter, because the setting sends failed tasks there.
func (p *Permit) checkQueueSettings(c *task.SetQueue) error {
	if err := p.checkQueue(p.Method, c.Queue); err != nil {
		return err
	}
	if c.Settings.DeadLetterQueue == "" {
		return nil
	}
	return p.checkQueue(p.Produce, c.Settings.DeadLetterQueue)
}

// collectSchedule checks the queues of a new schedule. It also adds the name to refs, because the
// command replaces any schedule with that name, which may use other queues.
func (p *Permit) collectSchedule(refs *references, c *task.PutSchedule) error {
	refs.add(p.scheduleCheck(c.Name))

	schedule := &task.Schedule{Template: c.Template, Group: c.Group}
	queues := append(schedule.Queues(), schedule.FailureQueues()...)
	for _, queue := range queues {
		if err := p.checkQueue(p.Method, queue); err != nil {
			return err
		}
	}
	return nil
}

// collectJournalWrites handles writes to journals, in which running tasks record their durable
// steps. It adds those tasks to refs, and checks the child tasks that the steps enqueue.
func (p *Permit) collectJournalWrites(refs *references, c *task.WriteJournal) error {
	for i := range c.Writes {
		write := &c.Writes[i]
		refs.tasks = append(refs.tasks, write.ID)
		if write.Child == nil {
			continue
		}
		if err := p.collectNewTask(refs, write.Child); err != nil {
			return err
		}
	}
	return nil
}

// collectNewTasks calls collectNewTask for each task. A debounced task replaces the payload
// of the existing task with its unique key, so a check of that task is added to refs.
func (p *Permit) collectNewTasks(refs *references, tasks []task.NewTask) error {
	for i := range tasks {
		if err := p.collectNewTask(refs, &tasks[i]); err != nil {
			return err
		}
		if tasks[i].UniqueMode == task.UniqueDebounce {
			refs.add(p.debounceCheck(&tasks[i]))
		}
	}
	return nil
}

// collectCallbacks calls collectNewTask for the callbacks of a batch, which are the tasks that it
// enqueues to report its outcome. Callbacks that are not set are nil.
func (p *Permit) collectCallbacks(refs *references, callbacks []*task.NewTask) error {
	for _, t := range callbacks {
		if t == nil {
			continue
		}
		if err := p.collectNewTask(refs, t); err != nil {
			return err
		}
	}
	return nil
}

// collectNewTask checks the queues of a new task, and adds the existing tasks and the batch that it
// names to refs.
func (p *Permit) collectNewTask(refs *references, t *task.NewTask) error {
	if t.IsRefused() {
		// A quota refused the task when the command was first proposed. Only a placeholder is
		// left, which enqueues nothing.
		return nil
	}

	refs.parents = append(refs.parents, t.DependsOn...)
	for _, e := range t.Edges {
		if e.Member == 0 { // an existing task, not one of the same graph
			refs.parents = append(refs.parents, e.Parent)
		}
	}
	if t.Batch != 0 {
		refs.batches = append(refs.batches, t.Batch)
	}
	if t.RetryOf != 0 {
		refs.tasks = append(refs.tasks, t.RetryOf)
	}

	// The enqueuer role allows only tasks that involve no others. If the caller could enqueue
	// the task without one of its options, name that option in the error. A caller who may not
	// enqueue to the queue at all is denied by checkTaskQueues.
	option := linkingOption(t)
	if option != "" && p.Produce.covers(t.Queue) && !p.Link.covers(t.Queue) {
		return fault.New(codes.PermissionDenied, "denied",
			"%s may not use %s in queue %q: that involves other tasks, and requires the producer role",
			p.Caller, option, t.Queue)
	}
	return p.checkTaskQueues(t)
}

// checkTaskQueues checks that the caller may enqueue to a task's queue, and to the queue of the
// task that is enqueued if it fails.
func (p *Permit) checkTaskQueues(t *task.NewTask) error {
	if err := p.checkQueue(p.Produce, t.Queue); err != nil {
		return err
	}
	if t.OnFailure.Queue == "" {
		return nil
	}
	return p.checkQueue(p.Produce, t.OnFailure.Queue)
}

// linkingOption names an option by which a new task changes or depends on other tasks, or
// returns "" if it has none.
func linkingOption(t *task.NewTask) string {
	switch {
	case t.UniqueMode == task.UniqueReplace:
		return "the unique mode replace"
	case t.UniqueMode == task.UniqueDebounce:
		return "debouncing"
	case len(t.DependsOn)+len(t.Edges) > 0:
		return "parents"
	case t.Batch != 0:
		return "a batch"
	}
	return celeryControl(t)
}
