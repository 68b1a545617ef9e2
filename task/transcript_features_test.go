package task_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task"
)

var (
	overlaps = map[string]task.OverlapPolicy{
		"": task.OverlapSkip, "skip": task.OverlapSkip, "allow": task.OverlapAllow, "queue-one": task.OverlapQueueOne,
		"terminate": task.OverlapTerminate, "cancel": task.OverlapCancel,
	}
	misfires = map[string]task.MisfirePolicy{
		"": task.MisfireFireOnce, "fire-once": task.MisfireFireOnce, "skip": task.MisfireSkip, "catch-up": task.MisfireCatchUp,
	}
)

// scheduleCommand parses a schedule command, or returns nil for any other line.
func (s *stage) scheduleCommand(a *arguments) task.Command {
	switch a.verb {
	case "schedule":
		return s.putCommand(a)
	case "unschedule":
		return &task.DeleteSchedule{Name: a.word()}
	case "pause-schedule":
		return &task.SetSchedulePaused{Name: a.word(), Paused: true}
	case "resume-schedule":
		return &task.SetSchedulePaused{Name: a.word(), Next: a.time("next"), Due: a.time("due")}
	case "trigger":
		return &task.TriggerSchedule{Name: a.word()}
	case "backfill":
		c := &task.BackfillSchedule{Name: a.word()}
		for _, w := range a.rest() {
			c.Nominals = append(c.Nominals, start+a.parseDuration(w))
		}
		return c
	case "fire":
		s.flush()
		v, _ := s.view().Schedule(a.word())
		t := task.ScheduleTick{
			Schedule: v.Name, Revision: v.Revision, Nominal: v.Next, Next: a.time("next"), Due: a.time("due"),
			Missed: uint32(a.number("missed")), Last: a.time("last"),
		}
		if a.has("nominal") {
			t.Nominal = a.time("nominal")
		}
		if a.has("revision") {
			t.Revision = a.number("revision")
		}
		return &task.FireSchedules{Ticks: []task.ScheduleTick{t}}
	}
	return nil
}

func (s *stage) putCommand(a *arguments) task.Command {
	overlap, known := overlaps[a.value("overlap")]
	misfire, ok := misfires[a.value("misfire")]
	if !known || !ok {
		a.t.Fatalf("%s: no such policy", a.line)
	}
	c := &task.PutSchedule{
		Name: a.word(), Spec: task.ScheduleSpec{Expression: a.value("cron")}, Paused: a.flag("paused"),
		Policy: task.SchedulePolicy{
			Misfire: misfire, Overlap: overlap, CatchUp: uint32(a.number("catch-up")), Grace: a.duration("grace"), Ledger: uint32(a.number("ledger")),
		},
		Next: a.time("next"), Due: a.time("due"),
	}
	c.Template = s.enqueueCommand(a).(*task.Enqueue).Tasks[0]
	return c
}

// scheduleQuery parses a schedule query, or returns nil for any other line.
func (s *stage) scheduleQuery(a *arguments) func() {
	switch a.verb {
	case "schedules":
		return func() {
			for _, v := range s.view().Schedules("", "", 100) {
				s.printf("%s", scheduleLine(v))
			}
			if s.view().ScheduleCount() == 0 {
				s.printf("none")
			}
		}
	case "ledger":
		name := a.word()
		return func() {
			entries, _ := s.view().ScheduleLedger(name, 0, 100)
			for _, e := range entries {
				s.printf("%s", ledgerLine(e))
			}
			if len(entries) == 0 {
				s.printf("empty")
			}
		}
	}
	return nil
}

func scheduleLine(v task.Schedule) string {
	line := fmt.Sprintf("%s, revision %d: ", v.Name, v.Revision)
	switch {
	case v.Paused:
		line += "paused"
	case v.Next == 0:
		line += "no tick ahead"
	default:
		line += "next " + clock(v.Next)
		if v.Due != v.Next {
			line += ", due " + clock(v.Due)
		}
	}
	if len(v.Live) > 0 {
		line += ", live: " + idList(v.Live)
	}
	if v.Queued != 0 {
		line += ", queued: " + clock(v.Queued)
	}
	return line
}

func ledgerLine(e task.LedgerEntry) string {
	line := fmt.Sprintf("%d: %s %s", e.Sequence, clock(e.Nominal), e.Outcome)
	var notes []string
	note := func(ok bool, format string, args ...any) {
		if ok {
			notes = append(notes, fmt.Sprintf(format, args...))
		}
	}
	note(e.Missed > 1, "%d ticks up to %s", e.Missed, clock(e.Last))
	note(e.Origin != task.FromTick, "by %s", e.Origin)
	note(e.Code != task.OK && e.Outcome != task.TickFired, "%v", e.Code)
	note(e.Code != task.OK && e.Outcome == task.TickFired, "replaced an outdated run")
	note(e.Task != 0, "task %d", e.Task)
	note(e.Late > 0, "late by %v", goDuration(e.Late))
	if len(notes) > 0 {
		line += ": " + strings.Join(notes, ", ")
	}
	return line
}

// graphCommand parses a workflow command, or returns nil for any other line. For example,
//
//	graph NAME queue=Q tasks=a,b:a,c:!a&?b~
//
// creates the tasks a, b and c. b waits for a. c runs if a fails (!) and b has ended (?), and is cancelled (~) if it cannot run. A number
// is the ID of a task outside the graph.
func (s *stage) graphCommand(a *arguments) task.Command {
	switch a.verb {
	case "graph":
		return s.enqueueGraphCommand(a)
	case "cancel-workflow":
		return &task.CancelWorkflow{ID: task.ID(a.parseNumber(a.word()))}
	}
	return nil
}

func (s *stage) enqueueGraphCommand(a *arguments) task.Command {
	c := &task.EnqueueGraph{Name: a.word()}
	queue, key := a.value("queue"), a.value("key")
	var refs []string
	for _, text := range a.list("tasks") {
		n := task.NewTask{Queue: queue, Kind: "step", Priority: 5, UniqueKey: key}
		key = ""
		if rest, ok := strings.CutSuffix(text, "~"); ok {
			n.OnParentFailure, text = task.ParentFailureCancel, rest
		}
		ref, edges, _ := strings.Cut(text, ":")
		n.Ref = ref
		for _, e := range strings.FieldsFunc(edges, func(c rune) bool { return c == '&' }) {
			n.Edges = append(n.Edges, a.edge(e, refs))
		}
		refs = append(refs, ref)
		c.Tasks = append(c.Tasks, n)
	}
	return c
}

func (a *arguments) edge(text string, refs []string) (e task.Edge) {
	switch text[0] {
	case '!':
		e.When, text = task.OnFailure, text[1:]
	case '?':
		e.When, text = task.OnAny, text[1:]
	}
	if i := slices.Index(refs, text); i >= 0 {
		e.Member = uint32(i + 1)
		return e
	}
	e.Parent = task.ID(a.parseNumber(text))
	return e
}

// dependencies parses edges=1,!2,?3 and ended=2, which looks up a parent's outcome in the history.
func (s *stage) dependencies(a *arguments, n *task.NewTask) {
	for _, text := range a.list("edges") {
		n.Edges = append(n.Edges, a.edge(text, nil))
	}
	ended := a.parseIDs(a.list("ended"))
	if len(ended) > 0 {
		s.flush() // so that their outcomes are known
	}
	for _, id := range ended {
		f := s.model.finished[id]
		n.Ended = append(n.Ended, task.ParentOutcome{ID: id, Ref: f.Ref, State: f.State, Result: f.Result})
	}
	if a.flag("cancel-on-parent-failure") {
		n.OnParentFailure = task.ParentFailureCancel
	}
}

func (s *stage) showWorkflow(id task.ID) {
	w, ok := s.view().Workflow(id)
	if !ok {
		s.printf("workflow %d: not there", id)
		return
	}
	c := w.Counts
	s.printf("workflow %d (%s): %d waiting, %d running, %d completed, %d cancelled, %d dead, %d deleted",
		w.ID, w.Name, c.Waiting, c.Running, c.Completed, c.Cancelled, c.DeadLetter, c.Deleted)
}

func (s *stage) showParents(id task.ID) {
	for _, p := range s.view().Parents(id) {
		s.printf("%s", parentLine(p))
	}
}

func parentLine(p task.ParentOutcome) string {
	name := fmt.Sprint(p.ID)
	if p.Ref != "" {
		name += " (" + p.Ref + ")"
	}
	state := p.State.String()
	if p.State == task.None {
		state = "deleted"
	}
	line := "parent " + name + " " + state
	if len(p.Result) > 0 {
		line += fmt.Sprintf(" with %q", p.Result)
	}
	return line
}

// batchCommand parses these lines:
//
//	batch create NAME success=QUEUE/KIND death=… complete=… [callback-key=K] [idle=D]
//	batch close N
//	batch cancel N
func (s *stage) batchCommand(a *arguments) task.Command {
	switch verb := a.word(); verb {
	case "create":
		c := &task.CreateBatch{Name: a.word(), IdleTimeout: a.duration("idle")}
		key := a.value("callback-key")
		for k, name := range []string{"success", "death", "complete"} {
			if queue, kind, ok := strings.Cut(a.value(name), "/"); ok {
				c.Callbacks[k] = &task.NewTask{Queue: queue, Kind: kind, Payload: []byte(kind), Priority: 5, UniqueKey: key}
			}
		}
		return c
	case "close":
		return &task.CloseBatch{ID: task.ID(a.parseNumber(a.word()))}
	case "cancel":
		return &task.CancelBatch{ID: task.ID(a.parseNumber(a.word()))}
	}
	s.t.Fatalf("%s: no such command", a.line)
	return nil
}

func (s *stage) printBatchResult(c task.Command, r task.Result) {
	switch c.(type) {
	case *task.CreateBatch:
		s.printf("batch %d", r.Items[0].ID)
	case *task.CancelBatch:
		s.printf("batch %d: %d to cancel", r.Items[0].ID, r.Items[0].Other)
	default:
		s.printf("batch %d: closed", r.Items[0].ID)
	}
}

func (s *stage) showBatch(id task.ID) {
	b, ok := s.view().Batch(id)
	if !ok {
		s.printf("batch %d: not there", id)
		return
	}
	state := "open"
	switch {
	case b.EndedAt != 0:
		state = "ended at " + clock(b.EndedAt)
	case b.ClosedAt != 0:
		state = "closed"
	}
	if b.Cancelled {
		state += ", cancelled"
	}
	if b.Expired {
		state += ", expired"
	}
	n := b.Counts
	s.printf("batch %d %s: %s", id, b.Name, state)
	s.printf("  %d tasks: waiting %d, running %d, completed %d, cancelled %d, deleted %d, dead %d",
		n.Total(), n.Waiting, n.Running, n.Completed, n.Cancelled, n.Deleted, n.DeadLetter)
	for k, c := range b.Callbacks {
		if c.State != task.CallbackNone {
			s.printf("  %s: %s", task.CallbackKind(k), callbackLine(c))
		}
	}
}

func callbackLine(c task.BatchCallback) string {
	switch {
	case c.State == task.CallbackWaiting:
		return "waiting"
	case c.State == task.CallbackDue:
		return "due"
	case c.State == task.CallbackRefused:
		return fmt.Sprintf("refused %d times, last at %s: %s (task %d), again at %s", c.Tries, clock(c.DoneAt), c.Code, c.ID, clock(c.NextAt))
	case c.Code != task.OK:
		return fmt.Sprintf("refused at %s: %s (task %d)", clock(c.DoneAt), c.Code, c.ID)
	}
	return fmt.Sprintf("task %d at %s", c.ID, clock(c.DoneAt))
}

var operationActions = map[string]task.OperationAction{
	"cancel": task.OperationCancel, "retry": task.OperationRetry, "delete": task.OperationDelete,
}

// operationCommand parses a bulk operation command. A step's tasks are given as ID or ID:state, where the default is the task's current
// state.
func (s *stage) operationCommand(a *arguments) task.Command {
	switch a.verb {
	case "start":
		p := task.OperationPlan{
			Action: operationActions[a.word()], Queue: a.value("queue"), Filter: a.value("filter"), Name: a.value("name"),
			Expected: a.number("expected"), Rate: uint32(a.number("rate")),
			CanaryWait: a.duration("canary"), CanaryFailures: uint16(a.number("failures")),
		}
		for _, name := range a.list("states") {
			p.States = append(p.States, stateOf(a, name))
		}
		return &task.StartOperation{Plan: p}
	case "abort":
		return &task.AbortOperation{ID: task.ID(a.parseNumber(a.word())), Why: a.value("why")}
	}
	s.flush()
	c := &task.StepOperation{ID: task.ID(a.parseNumber(a.word())), End: a.flag("end")}
	o, _ := s.view().Operation(c.ID)
	c.From = o.Cursor
	if a.has("from") {
		c.From.A = a.number("from")
	}
	c.To = c.From
	if a.has("to") {
		c.To.A = a.number("to")
	}
	c.Visited = c.To.A - c.From.A
	for _, id := range a.ids() {
		t, ok := s.view().Task(id)
		if !ok {
			t.State = task.Pending
		}
		c.Tasks = append(c.Tasks, task.OperationTask{ID: id, State: t.State, Queue: t.QueueNumber, Sequence: t.HistorySequence})
	}
	if a.has("as") {
		c.Tasks[0].State = stateOf(a, a.value("as"))
	}
	c.Failed = a.parseIDs(a.list("failed"))
	return c
}

func stateOf(a *arguments, name string) task.State {
	for s := task.Scheduled; s <= task.DeadLetter; s++ {
		if s.String() == name {
			return s
		}
	}
	a.t.Fatalf("%s: no such state", a.line)
	return task.None
}

func (s *stage) operation(id task.ID) {
	o, ok := s.view().Operation(id)
	if !ok {
		s.printf("operation %d: not there", id)
		return
	}
	s.printf("operation %d: %s %s at %d: visited %d, matched %d, changed %d, skipped %d, failed %d",
		id, o.Action, o.State, o.Cursor.A, o.Visited, o.Matched, o.Changed, o.Skipped, o.Failed)
	if o.CanaryWait > 0 {
		line := fmt.Sprintf("  stage %d", o.Stage)
		if len(o.Canary) > 0 {
			line += ", canary " + idList(o.Canary)
		}
		if o.CanaryTasks > 0 {
			line += fmt.Sprintf("; %d of %d failed again", o.CanaryFailed, o.CanaryTasks)
		}
		s.printf("%s", line)
	}
	if o.NextAt > s.view().Now() {
		s.printf("  goes on at %s", clock(o.NextAt))
	}
	for _, e := range o.Errors {
		s.printf("  task %d: %v", e.ID, e.Code)
	}
	if o.Why != "" {
		s.printf("  why: %s", o.Why)
	}
}

// restoreQuery returns a function that restores the current state at the current time.
func (s *stage) restoreQuery(a *arguments) func() {
	r := task.Restoration{Timeline: a.number("timeline"), Why: a.value("why")}
	return func() {
		r.Now, r.Index = s.clock, s.entries
		s.restore(s.t, r)
		s.cluster()
	}
}

// cluster prints the timeline and suspension.
func (s *stage) cluster() {
	t := s.view().Timeline()
	s.printf("timeline %d of %d, from entry %d at %s", t.ID, t.Parent, t.Index, clock(t.Time))
	if why, suspended := s.view().Suspended(); suspended {
		s.printf("suspended since %s: %s", clock(why.Since), why.Why)
	}
}

// importCommand parses an import, and fills in the proposer's lookups from the current state. With blind, the lookups are from the empty
// state.
//
//	import N QUEUE [KIND] state=… reason=… attempt=… failures=… died=… enqueued=… expires=… at=… origin=… key=… after=…
//		payload=… [replace] [blind]
func (s *stage) importCommand(a *arguments) task.Command {
	s.flush()
	t := task.ImportedTask{
		ID: task.ID(a.parseNumber(a.word())), State: task.Pending,
		EnqueuedAt: a.time("enqueued"), ExpiresAt: a.time("expires"), DiedAt: a.time("died"),
		Attempt: uint16(a.number("attempt")), Failures: uint16(a.number("failures")), Origin: a.value("origin"),
		NewTask: task.NewTask{
			Queue: a.word(), Kind: a.word(), Priority: 5, Payload: []byte(a.value("payload")), RunAt: a.time("at"),
			UniqueKey: a.value("key"), UniqueWindow: a.duration("window"),
		},
	}
	if name := a.value("state"); name != "" {
		for st := range task.DeadLetter + 1 {
			if st.String() == name {
				t.State = st
			}
		}
	}
	if name := a.value("reason"); name != "" {
		t.Reason, _ = task.ParseReason(name)
	}
	for _, id := range a.parseIDs(a.list("after")) {
		t.Edges = append(t.Edges, task.Edge{Parent: id})
		if f, ok := s.model.finished[id]; ok {
			t.Ended = append(t.Ended, task.ParentOutcome{ID: id, State: f.State, Result: f.Result})
		} else if s.model.live[id] == nil {
			t.Ended = append(t.Ended, task.ParentOutcome{ID: id})
		}
	}
	c := &task.ImportTasks{Replace: a.flag("replace"), Next: s.model.lastID + 1, Imports: s.model.imports}
	if a.flag("blind") {
		c.Next, c.Imports = 1, 0
	} else if live := s.model.live[t.ID]; live != nil {
		t.Found = live.State
	} else {
		t.Found = s.model.finished[t.ID].State
	}
	c.Tasks = []task.ImportedTask{t}
	return c
}
