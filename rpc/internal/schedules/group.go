package schedules

import (
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// group validates and converts the workflow or batch that each tick creates.
func (s *Service) group(c *task.PutSchedule, req *pb.PutScheduleRequest) (err error) {
	w := req.GetWorkflow()
	b := req.GetBatch()
	if req.GetTask() != nil || (w != nil && b != nil) {
		return fault.Invalid("task, workflow and batch are mutually exclusive")
	}
	g := &task.TaskGroup{Kind: task.WorkflowGroup, Name: w.GetName()}
	holder := "workflow."
	in := w.GetTasks()
	if b != nil {
		g.Kind = task.BatchGroup
		g.Name = b.GetName()
		holder = "batch."
		in = b.GetTasks()
	}
	if err := message.CheckLength(holder, "name", g.Name, message.MaxName); err != nil {
		return err
	}
	if b == nil {
		g.Tasks, err = message.NewGraph(in)
	} else if g.Tasks, err = message.NewMembers(in); err == nil {
		g.Callbacks, err = message.Callbacks(b)
	}
	if err != nil {
		return fault.Invalid("%s%v", holder, err)
	}
	for i := range g.Tasks {
		if err := checkRepeatable(&g.Tasks[i]); err != nil {
			return fault.Invalid("%s%v", holder, err)
		}
		if err := checkExpanded(holder+"tasks.", c.Name, &g.Tasks[i], message.MaxValueBytes); err != nil {
			return err
		}
	}
	for k, t := range g.Callbacks {
		if t == nil {
			continue
		}
		if t.RunAt != 0 {
			return fault.Invalid("%s%s.run_at is not allowed in a schedule: use delay_seconds, which counts from when the task is enqueued",
				holder, task.CallbackKind(k))
		}
		if err := checkExpanded(holder+task.CallbackKind(k).String()+".", c.Name, t, message.MaxCallbackPayload); err != nil {
			return err
		}
	}
	c.Group = g
	if n := len(task.AppendCommand(nil, c)); n > message.MaxGraphBytes {
		return fault.Invalid("%stasks takes %d bytes with labels and dependencies, but may take at most %d: use fewer or smaller tasks",
			holder, n, message.MaxGraphBytes)
	}
	return nil
}

// checkRepeatable rejects options that make no sense for a task that every tick creates again.
func checkRepeatable(t *task.NewTask) error {
	name := ""
	if t.Ref != "" {
		name = " of task \"" + t.Ref + "\""
	}
	outside := len(t.DependsOn) > 0
	for _, e := range t.Edges {
		outside = outside || e.Parent != 0
	}
	switch {
	case t.RunAt != 0:
		return fault.Invalid("tasks.run_at%s is not allowed in a schedule: use delay_seconds, which counts from the tick", name)
	case outside:
		return fault.Invalid(
			"tasks.dependencies%s refer to a task by ID, but each tick creates new tasks: use the ref of a task in the workflow", name)
	case t.Batch != 0:
		return fault.Invalid("tasks.batch_id%s is not allowed in a schedule, which would outlive the batch", name)
	}
	return nil
}

// payloadBytes returns the approximate total size of a group's payloads.
func payloadBytes(g *task.TaskGroup) (n int) {
	for i := range g.Tasks {
		n += len(g.Tasks[i].Payload) + 1
	}
	return n
}

// viewTemplates sets the task, workflow or batch template in a schedule's API message.
func viewTemplates(out *pb.Schedule, s *task.Schedule, payload bool) {
	g := s.Group
	if g == nil {
		out.Task = message.ViewTemplate(&s.Template, payload)
		return
	}
	tasks := make([]*pb.NewTask, len(g.Tasks))
	for i := range g.Tasks {
		t := &g.Tasks[i]
		tasks[i] = message.ViewTemplate(t, payload)
		tasks[i].Ref = t.Ref
		if t.OnParentFailure == task.ParentFailureCancel {
			tasks[i].OnParentFailure = pb.ParentFailure_cancel
		}
		for _, e := range t.Edges {
			d := &pb.Dependency{Ref: g.Tasks[e.Member-1].Ref, When: message.ViewWhen(e.When)}
			tasks[i].Dependencies = append(tasks[i].Dependencies, d)
		}
	}
	if g.Kind == task.WorkflowGroup {
		out.Workflow = &pb.ScheduledWorkflow{Name: g.Name, Tasks: tasks}
		return
	}
	out.Batch = &pb.ScheduledBatch{Name: g.Name, Tasks: tasks}
	for k, to := range [...]**pb.NewTask{
		task.CallbackSuccess: &out.Batch.OnSuccess, task.CallbackDeath: &out.Batch.OnDeath, task.CallbackComplete: &out.Batch.OnComplete,
	} {
		if c := g.Callbacks[k]; c != nil {
			*to = message.ViewTemplate(c, payload)
		}
	}
}
