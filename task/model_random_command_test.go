package task_test

import "github.com/rowlock/rowlock/task"

func (r random) cancel() task.Command {
	return &task.Cancel{IDs: r.ids("cancel", task.Running, task.Pending, task.Blocked, task.DeadLetter, task.Scheduled)}
}

func (r random) replace() task.Command {
	c := &task.Replace{ID: r.id("replace", task.Pending, task.DeadLetter, task.Scheduled), Task: r.newTask()}
	c.Task.RetryOf = c.ID
	return c
}

func (r random) retry() task.Command {
	return &task.Retry{IDs: r.ids("retry", task.DeadLetter, task.Scheduled)}
}

func (r random) delete() task.Command {
	return &task.Delete{
		IDs:  r.ids("delete", task.DeadLetter, task.Pending, task.Blocked, task.Scheduled),
		Only: some(r, "only", task.None, task.DeadLetter, task.Pending),
	}
}

func (r random) reset() task.Command { return &task.Reset{IDs: r.ids("reset", task.Running)} }

func (r random) resetQuiet() task.Command {
	return &task.ResetQuiet{IDs: r.ids("reset", task.Running), Before: r.m.now + second - r.duration("quiet for")}
}

func (r random) reschedule() task.Command {
	return &task.Reschedule{
		ID:       r.id("reschedule", task.Scheduled, task.Pending),
		RunAt:    rarely(r, 3, "run at", func() task.Time { return r.m.now - second + r.duration("run at") }),
		Delay:    rarely(r, 3, "delay", func() task.Duration { return r.duration("delay") }),
		KeepTime: r.number("keep time", 0, 1) == 1,
		Priority: some(r, "priority", uint8(task.KeepPriority), 0, 5, 9),
	}
}

func (r random) move() task.Command {
	return &task.Move{
		IDs:   r.ids("move", task.Scheduled, task.Pending, task.Blocked, task.DeadLetter),
		Queue: some(r, "to", queueNames...),
	}
}

func (r random) setQueue() task.Command {
	fields := task.SettingsField(r.number("fields", 0, 31)) // retention has a test of its own
	for _, f := range []task.SettingsField{task.FieldMaxTasks, task.FieldMaxBytes, task.FieldDeadLetterQueue} {
		fields |= rarely(r, 3, "a later field", func() task.SettingsField { return f })
	}
	return &task.SetQueue{
		Queue:  some(r, "queue", queueNames...),
		Fields: fields,
		Settings: task.QueueSettings{
			MaxAttempts:     some(r, "max attempts", uint16(0), 1, 3),
			MaxWorkerDeaths: some(r, "max deaths", uint8(0), 1, 2),
			Timeout:         some(r, "timeout", task.Duration(0), 10*second),
			TTL:             some(r, "ttl", task.Duration(0), 0, 20*second),
			Backoff:         r.backoff(),
			MaxTasks:        some(r, "max tasks", uint64(0), 0, 2, 5),
			MaxBytes:        some(r, "max bytes", uint64(0), 0, 30, 100),
			DeadLetterQueue: some(r, "dead letter queue", append([]string{"", "dead"}, queueNames...)...),
		},
	}
}

// setLimits draws settings of dispatch.
func (r random) setLimits() task.Command {
	return &task.SetQueue{
		Queue: some(r, "queue", queueNames...),
		Fields: some(r, "fields", task.FieldMaxRunning, task.FieldRate, task.FieldKeyMaxRunning, task.FieldKeyRate,
			task.FieldFairWeights, task.FieldPriorityAging, task.FieldStickyWait, task.FieldMaxRunning|task.FieldKeyRate|task.FieldKeyMaxRunning),
		Settings: task.QueueSettings{
			MaxRunning:    some(r, "max running", uint32(0), 1, 2),
			Rate:          r.rate(),
			KeyMaxRunning: some(r, "key max running", uint32(0), 1, 2),
			KeyRate:       r.rate(),
			FairWeights:   some(r, "weights", nil, []task.KeyWeight{{Key: "t1", Weight: 3}}, []task.KeyWeight{{Key: "", Weight: 2}, {Key: "t2", Weight: 2}}),
			PriorityAging: some(r, "aging", 0, second, hour),
			StickyWait:    some(r, "sticky wait", 0, 2*second, hour),
		},
	}
}

func (r random) rate() task.Rate {
	return some(r, "rate", task.Rate{}, task.Rate{Tasks: 1, Per: 2 * second}, task.Rate{Tasks: 2, Per: 6 * second}, task.Rate{Tasks: 2, Per: 5 * second, Burst: 1}, task.Rate{Tasks: 3, Per: second, Burst: 5})
}

func (r random) setMode() task.Command {
	return &task.SetQueueMode{
		Queue: some(r, "queue", queueNames...),
		Mode:  some(r, "mode", task.QueueOpen, task.QueueOpen, task.QueuePaused, task.QueueDraining),
	}
}

func (r random) deleteQueue() task.Command {
	return &task.DeleteQueue{Queue: some(r, "queue", queueNames...)}
}

func (r random) purge() task.Command { return &task.PurgeQueue{Queue: some(r, "queue", queueNames...)} }

func (r random) openProducer() task.Command { return &task.OpenProducer{Name: "p", Owner: r.owner()} }

func (r random) deleteFinished() task.Command {
	id := r.id("delete finished")
	f := r.m.finished[id] // may be the zero value
	return &task.DeleteFinished{Refs: []task.FinishedRef{{ID: id, Queue: f.QueueNumber, Sequence: f.HistorySequence}}}
}

// edges occasionally adds conditional dependencies and a parent failure policy to a task.
func (r random) edges(n *task.NewTask) {
	if r.number("edges", 0, 1) == 0 {
		return
	}
	n.OnParentFailure = some(r, "on parent failure", task.ParentFailureDeadLetter, task.ParentFailureCancel)
	for range r.number("more edges", 1, 2) {
		id := r.id("edge", task.Pending, task.Running, task.Scheduled, task.Blocked, task.DeadLetter)
		n.Edges = append(n.Edges, task.Edge{Parent: id, When: r.when()})
	}
	for _, e := range edgesOf(*n) {
		if f, ok := r.m.finished[e.Parent]; ok {
			n.Ended = append(n.Ended, task.ParentOutcome{ID: f.ID, Ref: f.Ref, State: f.State, Result: f.Result})
		}
	}
}

func (r random) when() task.EdgeWhen {
	return some(r, "when", task.OnSuccess, task.OnFailure, task.OnAny)
}

func (r random) enqueueGraph() task.Command {
	c := &task.EnqueueGraph{Name: some(r, "name", "", "nightly")}
	for i := range r.number("members", 1, 5) {
		n := r.newTask()
		n.Ref = string(rune('a' + i))
		for range r.number("edges within", 0, 2) {
			most := i
			if r.number("bad edge", 0, 30) == 0 {
				most = i + 1
			}
			if most > 0 {
				n.Edges = append(n.Edges, task.Edge{Member: uint32(r.number("member", 1, most)), When: r.when()})
			}
		}
		c.Tasks = append(c.Tasks, n)
	}
	return c
}

func (r random) cancelWorkflow() task.Command {
	if n := len(r.m.workflows); n > 0 && r.number("workflow is there", 0, 9) > 0 {
		return &task.CancelWorkflow{ID: r.m.workflows[r.number("workflow", 0, n-1)].id}
	}
	return &task.CancelWorkflow{ID: task.ID(r.number("workflow", 0, int(r.m.lastID)+1))}
}

func (r random) startOperation() task.Command {
	p := task.OperationPlan{
		Action:   some(r, "action", task.OperationCancel, task.OperationRetry, task.OperationRetry, task.OperationDelete),
		Queue:    some(r, "queue", append(queueNames, "")...),
		Filter:   some(r, "filter", "", "true"),
		Name:     some(r, "name", "", "somebody"),
		Expected: uint64(some(r, "expected", 0, 250, 1_000_000)),
		Rate:     some(r, "rate", uint32(0), 1, 1000),
	}
	for _, s := range p.Action.Covers() {
		if s.Finished() == (r.number("of finished", 0, 5) == 5) {
			p.States = append(p.States, s)
		}
	}
	if p.Action == task.OperationRetry {
		p.CanaryWait = some(r, "canary wait", 0, second, hour)
		p.CanaryFailures = some(r, "canary failures", uint16(0), 500, 1000)
	}
	return &task.StartOperation{Plan: p}
}

// operationOf draws an operation, usually an unfinished one. It returns false if there is none.
func (r random) operationOf() (task.Operation, bool) {
	var fit []task.Operation
	for _, o := range r.m.operations {
		if !o.State.Ended() {
			fit = append(fit, *o)
		}
	}
	if len(fit) > 0 && r.number("operation fits", 0, 9) > 0 {
		return some(r, "operation", fit...), true
	}
	return task.Operation{ID: task.ID(r.number("operation", 0, int(r.m.lastID)+1)), Stage: 3}, false
}

// stepOperation draws a step as the leader would propose it, occasionally with outdated tasks.
func (r random) stepOperation() task.Command {
	o, _ := r.operationOf()
	c := &task.StepOperation{ID: o.ID, From: o.Cursor, To: o.Cursor}
	if r.number("stale step", 0, 9) == 0 {
		c.From.A++
	}
	if o.State == task.OperationWaiting {
		return c
	}
	c.End = r.number("end", 0, 5) == 0
	c.Visited = uint64(r.number("visited", 0, 3))
	c.To.A += c.Visited
	states := o.States
	if len(states) == 0 {
		states = []task.State{task.Pending}
	}
	for range r.number("tasks", 0, min(3, max(stageSize(&o)-len(o.Canary), 0)+r.number("too many", 0, 9)/9)) {
		id := r.id("task", states...)
		t := task.OperationTask{ID: id, State: some(r, "state", states...)}
		if live, ok := r.m.live[id]; ok && r.number("state is right", 0, 9) > 0 {
			t.State = live.State
		}
		if f, ok := r.m.finished[id]; ok && t.State.Finished() {
			t.Queue, t.Sequence = f.QueueNumber, f.HistorySequence
		}
		c.Tasks = append(c.Tasks, t)
	}
	c.Failed = rarely(r, 4, "failed", func() []task.ID { return r.ids("failed", states...) })
	return c
}

func (r random) abortOperation() task.Command {
	o, _ := r.operationOf()
	return &task.AbortOperation{ID: o.ID, Why: some(r, "why", "", "", "the filter can't be evaluated")}
}

var scheduleNames = []string{"hourly", "daily", "sync"}

// scheduleCommand draws a schedule command, most often FireSchedules.
func (r random) scheduleCommand() task.Command {
	name := some(r, "schedule", scheduleNames...)
	switch r.number("on schedules", 0, 9) {
	case 0, 1:
		return r.putSchedule(name)
	case 2:
		next, due := r.nextTick("next", r.m.now)
		return &task.SetSchedulePaused{
			Name: name, Paused: r.number("pause", 0, 1) == 1, Next: next, Due: due, Revision: uint64(some(r, "revision", 0, 0, 1, 2)),
		}
	case 3:
		return &task.TriggerSchedule{Name: name}
	case 4:
		if r.number("backfill", 0, 2) == 0 {
			return &task.DeleteSchedule{Name: name}
		}
		return &task.BackfillSchedule{Name: name, Nominals: []task.Time{start, start + second}}
	}
	c := &task.FireSchedules{}
	for range r.number("ticks", 1, 3) {
		c.Ticks = append(c.Ticks, r.scheduleTick())
	}
	return c
}

// nextTick draws a nominal time near from, and its due time.
func (r random) nextTick(label string, from task.Time) (next, due task.Time) {
	next = from/second*second + some(r, label, 0, second, second, 2*second, 5*second, hour)
	return next, next + some(r, label+" jitter", 0, 0, second/2)
}

func (r random) putSchedule(name string) task.Command {
	c := &task.PutSchedule{
		Name: name, Template: r.newTask(), Paused: r.number("paused", 0, 5) == 0,
		Spec: task.ScheduleSpec{
			Expression: some(r, "expression", "* * * * *", "@hourly"), TimeZone: "UTC", Dialect: some(r, "dialect", task.DialectFirst, task.DialectCrond),
		},
		Policy: task.SchedulePolicy{
			Misfire: some(r, "misfire", task.MisfireFireOnce, task.MisfireSkip, task.MisfireCatchUp),
			CatchUp: 3, Grace: some(r, "grace", task.Duration(0), 2*second, hour), Ledger: some(r, "ledger", uint32(0), 1, 20),
			MaxRuns: some(r, "max runs", uint32(0), 0, 1, 3), MaxFailures: some(r, "max failures", uint32(0), 0, 1, 2),
			Overlap: some(r, "overlap", task.OverlapSkip, task.OverlapAllow, task.OverlapQueueOne, task.OverlapTerminate, task.OverlapCancel),
		},
	}
	c.Next, c.Due = r.nextTick("next", r.m.now)
	if r.number("makes a group", 0, 2) == 0 {
		c.Template, c.Group = task.NewTask{}, r.taskGroup()
		return c
	}
	if r.number("placeholders", 0, 2) == 0 {
		c.Template.Payload = []byte(`{"of":"{{schedule}} {{nominal_time}}","at":{{nominal_unix}},"{{":1}`)
	}
	c.Template.RunAt, c.Template.RetryOf, c.Template.ParentsDone = 0, 0, nil
	if r.number("parents stay", 0, 9) > 0 {
		c.Template.DependsOn = nil
	}
	return c
}

// scheduleTick draws a tick, usually a schedule's next.
func (r random) scheduleTick() task.ScheduleTick {
	t := task.ScheduleTick{Schedule: some(r, "schedule", scheduleNames...), Revision: 1, Nominal: start}
	if s := r.m.schedule(t.Schedule); s != nil && r.number("right tick", 0, 9) > 0 {
		t.Revision, t.Nominal = s.Revision, s.Next
	}
	last := t.Nominal
	if r.number("missed", 0, 3) == 0 {
		t.Missed, t.Last = uint32(r.number("run", 1, 3)), t.Nominal+some(r, "to", 0, second)
		last = t.Last
	}
	t.Next, t.Due = r.nextTick("behind", last)
	if r.number("last tick", 0, 9) == 0 {
		t.Next, t.Due = 0, 0
	}
	return t
}
