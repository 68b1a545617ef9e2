package permit

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// Commands authorizes commands that are about to be proposed. All their references are resolved in one read; commands that name
// only queues need none.
func (p *Permit) Commands(ctx context.Context, commands ...task.Command) error {
	if p == nil {
		return nil
	}
	if denial := p.denial.Load(); denial != nil {
		return *denial
	}
	var refs references
	for _, c := range commands {
		if err := p.collect(&refs, c); err != nil {
			return p.decide(err)
		}
	}
	return p.decide(p.authorize(ctx, &refs))
}

// collect checks the queues that a command names and adds its other references to refs.
func (p *Permit) collect(refs *references, command task.Command) error {
	switch c := command.(type) {
	case *task.Request:
		return p.collect(refs, c.Command)

	case *task.Enqueue:
		return p.newTasks(refs, c.Tasks)
	case *task.EnqueueGraph:
		return p.newTasks(refs, c.Tasks)
	case *task.Replace:
		refs.tasks = append(refs.tasks, c.ID)
		return p.newTask(refs, &c.Task)
	case *task.Correct:
		refs.tasks = append(refs.tasks, c.ID)
		refs.add(p.correctionTarget(c))
	case *task.Move:
		refs.tasks = append(refs.tasks, c.IDs...)
		return p.queue(p.Method, c.Queue)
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

	case *task.CancelWorkflow:
		refs.add(p.workflowID(c.ID))
	case *task.CreateBatch:
		return p.callbacks(refs, c.Callbacks[:])
	case *task.CloseBatch:
		refs.batches = append(refs.batches, c.ID)
	case *task.CancelBatch:
		refs.cancelled = append(refs.cancelled, c.ID)
	case *task.StartOperation:
		return p.queue(p.Method, c.Plan.Queue)
	case *task.AbortOperation:
		refs.add(p.operationID(c.ID))

	case *task.SetQueue:
		if err := p.queue(p.Method, c.Queue); err != nil || c.Settings.DeadLetterQueue == "" {
			return err
		}
		return p.queue(p.Produce, c.Settings.DeadLetterQueue)
	case *task.SetQueueMode:
		return p.queue(p.Method, c.Queue)
	case *task.HoldTasks:
		return p.queue(p.Method, c.Queue)
	case *task.LiftHold:
		return p.queue(p.Method, c.Queue)
	case *task.SetKeyLimits:
		return p.queue(p.Method, c.Queue)
	case *task.PurgeQueue:
		return p.queue(p.Method, c.Queue)
	case *task.DeleteQueue:
		return p.queue(p.Method, c.Queue)

	case *task.PutSchedule:
		refs.add(p.scheduleName(c.Name))
		s := &task.Schedule{Template: c.Template, Group: c.Group}
		for _, queue := range append(s.Queues(), s.FailureQueues()...) {
			if err := p.queue(p.Method, queue); err != nil {
				return err
			}
		}
	case *task.DeleteSchedule:
		refs.add(p.scheduleName(c.Name))
	case *task.SetSchedulePaused:
		refs.add(p.scheduleName(c.Name))
	case *task.AcknowledgeSchedule:
		refs.add(p.scheduleName(c.Name))
	case *task.TriggerSchedule:
		refs.add(p.scheduleName(c.Name))
	case *task.BackfillSchedule:
		refs.add(p.scheduleName(c.Name))

	case *task.OpenSession:
		for _, q := range c.Queues {
			if err := p.queue(p.Method, q.Queue); err != nil {
				return err
			}
		}
	case *task.CloseSession:
		refs.add(p.sessionID(c.Session))
	case *task.DrainSession:
		refs.add(p.sessionID(c.Session))
	case *task.Finish:
		for i := range c.Outcomes {
			refs.add(p.leasedTask(c.Outcomes[i].ID))
		}
	case *task.WriteJournal:
		for i := range c.Writes {
			refs.tasks = append(refs.tasks, c.Writes[i].ID)
			if child := c.Writes[i].Child; child != nil {
				if err := p.newTask(refs, child); err != nil {
					return err
				}
			}
		}
	case *task.Signal:
		return p.signal(refs, c)
	case *task.Rewind:
		refs.tasks = append(refs.tasks, c.ID)
		refs.add(p.repetition(c))
	case *task.CompleteStep:
		refs.tasks = append(refs.tasks, c.ID)
		refs.add(p.input(c.ID))

	default:
		return p.deny(p.Method, "all queues")
	}
	return nil
}

func (p *Permit) newTasks(refs *references, tasks []task.NewTask) error {
	for i := range tasks {
		if err := p.newTask(refs, &tasks[i]); err != nil {
			return err
		}
		if tasks[i].UniqueMode == task.UniqueDebounce {
			refs.add(p.debounce(&tasks[i]))
		}
	}
	return nil
}

func (p *Permit) callbacks(refs *references, callbacks []*task.NewTask) error {
	for _, t := range callbacks {
		if t == nil {
			continue
		}
		if err := p.newTask(refs, t); err != nil {
			return err
		}
	}
	return nil
}

func (p *Permit) newTask(refs *references, t *task.NewTask) error {
	if t.IsRefused() { // the command is being proposed again
		return nil
	}
	refs.parents = append(refs.parents, t.DependsOn...)
	for _, e := range t.Edges {
		if e.Member == 0 {
			refs.parents = append(refs.parents, e.Parent)
		}
	}
	if t.Batch != 0 {
		refs.batches = append(refs.batches, t.Batch)
	}
	if t.RetryOf != 0 {
		refs.tasks = append(refs.tasks, t.RetryOf)
	}
	if option := linkingOption(t); option != "" && p.Produce.covers(t.Queue) && !p.Link.covers(t.Queue) {
		return fault.New(codes.PermissionDenied, "denied", "%s may not use %s in queue %q: that involves other tasks, and requires the producer role",
			p.Caller, option, t.Queue)
	}
	return p.queuesOf(t)
}

// queuesOf authorizes the enqueue of a task, and that of its failure task.
func (p *Permit) queuesOf(t *task.NewTask) error {
	if err := p.queue(p.Produce, t.Queue); err != nil || t.OnFailure.Queue == "" {
		return err
	}
	return p.queue(p.Produce, t.OnFailure.Queue)
}

// linkingOption names an option by which a new task changes or depends on other tasks, or returns "" if it has none.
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
	return ""
}
