package task_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestStepTranscripts runs the transcripts in testdata/steps from LevelStepRules. Each line is one entry, followed by a restart from
// the disk. Writes and outcomes name a task and use its last lease, and they refer to entries by name. The word "old" makes a write that of
// a worker that does not confirm failures. A value that ends in "+" is too large to be inline.
func TestStepTranscripts(t *testing.T) {
	t.Parallel()
	runTranscripts(t, "testdata/steps/*.txt", func(t *testing.T) func([]string) string {
		s := &stepStage{stepping: newStepping(t), leases: map[task.ID]task.Leased{}}
		s.apply(&task.RaiseFeatureLevel{Level: task.LevelStepRules})
		return s.run
	})
}

type stepStage struct {
	*stepping
	leases map[task.ID]task.Leased
	ended  map[task.ID]task.Task // finished tasks
	out    strings.Builder
}

var (
	entryKindNames  = []string{"change", "step", "checkpoint", "sleep", "signal", "child", "race", "message"}
	entryStateNames = []string{"", "pending", "done", "failed", "timed_out", "cancelled"}
	stepOutcomes    = map[string]task.OutcomeKind{
		"complete": task.OutcomeComplete, "fail": task.OutcomeFail, "fail-permanent": task.OutcomeFailPermanent, "release": task.OutcomeRelease,
		"crash": task.OutcomeCrash, "snooze": task.OutcomeSnooze, "suspend": task.OutcomeSuspend,
	}
)

func (s *stepStage) printf(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

func (s *stepStage) run(block []string) string {
	s.out.Reset()
	for _, line := range block {
		s.clock++ // entries have distinct times, as in a real cluster
		a := (&stage{t: s.t}).parse(line)
		s.execute(a)
		a.done()
	}
	return s.out.String()
}

func (s *stepStage) execute(a *arguments) {
	kind, isOutcome := stepOutcomes[a.verb]
	switch {
	case slices.Contains(entryKindNames, a.verb):
		s.writeLine(a)
	case isOutcome:
		l := s.leases[s.id(a)]
		s.change(a, &task.Finish{Outcomes: []task.Outcome{{
			ID: l.ID, Token: l.Token, Kind: kind, Data: []byte(a.value("text")), Delay: a.duration("for"), Await: s.numbers(l.ID, a.list("on")),
			Shielded: a.value("shielded") == "yes", UsedSteps: a.flag("steps"), MissedSteps: a.list("missed"),
		}}})
	case a.verb == "enqueue":
		s.add(task.NewTask{
			Queue: "q", MaxAttempts: uint16(a.number("attempts")), Timeout: a.duration("timeout"), UniqueKey: a.value("key"),
			Backoff: task.Backoff{Delays: []task.Duration{a.duration("backoff")}},
		})
	case a.verb == "level":
		s.apply(&task.RaiseFeatureLevel{Level: uint32(a.parseNumber(a.word()))})
	case a.verb == "notices":
		for _, l := range s.view().Cancelling(1) {
			s.printf("the worker of task %d is told", l.ID)
		}
	case a.verb == "lease":
		s.leaseLine()
	case a.verb == "send":
		s.sendLine(a)
	case a.verb == "wait":
		s.clock += a.parseDuration(a.word())
		s.change(a, &task.Tick{})
		s.pass(0)
	case a.verb == "skip": // time passes without a Tick
		s.clock += a.parseDuration(a.word())
	case a.verb == "show":
		for _, id := range a.ids() {
			s.showTask(id)
		}
	default:
		s.repairLine(a)
	}
}

func (s *stepStage) repairLine(a *arguments) {
	id := s.id(a)
	switch a.verb {
	case "retry":
		s.change(a, &task.Retry{IDs: []task.ID{id}})
	case "supply":
		s.change(a, &task.CompleteStep{ID: id, Result: stepValue(a.value("value")), Name: a.word()})
	case "cancel":
		s.change(a, &task.Cancel{IDs: []task.ID{id}, Grace: a.duration("grace")})
	case "reset":
		s.change(a, &task.Reset{IDs: []task.ID{id}})
	case "errors":
		s.showErrors(id)
	case "delete":
		s.change(a, &task.Delete{IDs: []task.ID{id}})
	case "reschedule":
		s.change(a, &task.Reschedule{ID: id, Priority: task.KeepPriority})
	case "rewind":
		c := &task.Rewind{ID: id, Only: a.flag("only"), Name: a.word()}
		if child, ok := s.ended[s.view().FailedChild(c)]; ok {
			c.Child = task.EndedChild{ID: child.ID, State: child.State, Result: string(child.Result)}
		}
		s.change(a, c)
	case "rerun":
		t := s.ended[id]
		plan, _ := t.Rerun(&task.Rewind{Only: a.flag("only"), Name: a.value("from")})
		again := s.add(task.NewTask{Queue: "q", Steps: plan.Steps, Inherits: plan.Inherits})
		s.printf("rerun as task %d, compensation %q", again, t.Compensation())
	default:
		s.t.Fatalf("unknown verb in %q", a.line)
	}
}

// showErrors prints the errors of a live task, its failing step, and the failures of its queue.
func (s *stepStage) showErrors(id task.ID) {
	t, _ := s.view().Task(id)
	q, _ := s.view().Queue(t.Queue)
	s.printf("task %d: %d failures, %d in the queue", id, t.Failures, q.Failures)
	for _, e := range t.Errors {
		s.printf("  error of step %q, attempt %d: %s", e.Step, e.StepAttempt, e.Message)
	}
	if e, ok := t.FailingStep(); ok {
		s.printf("  failing step %q, attempt %d: %s", e.Step, e.StepAttempt, e.Message)
	}
}

func (s *stepStage) id(a *arguments) task.ID { return task.ID(a.parseNumber(a.word())) }

// change applies a command and prints a refusal. It keeps the tasks that finish, which leave memory at the restart.
func (s *stepStage) change(a *arguments, c task.Command) task.Result {
	r := s.do(c)[0]
	if s.ended == nil {
		s.ended = map[task.ID]task.Task{}
	}
	for id := task.ID(1); s.view().Assigned(id); id++ {
		if t, ok := s.view().Task(id); ok && t.State.Finished() {
			s.ended[id] = t
		}
	}
	s.checkInvariants()
	s.reload()
	if len(r.Items) > 0 && r.Items[0].Code != task.OK {
		reason, _, _ := strings.Cut(r.Items[0].Code.Error(), ":")
		s.printf("%s: %s", a.line, reason)
	}
	return r
}

func (s *stepStage) numbers(id task.ID, names []string) (numbers []uint32) {
	for _, e := range s.replicas[0].journal(s.t, id) {
		if slices.Contains(names, e.Name) {
			numbers = append(numbers, e.Number)
		}
	}
	return numbers
}

func stepValue(text string) []byte {
	if strings.HasSuffix(text, "+") {
		text += strings.Repeat("+", 300)
	}
	return []byte(text)
}

func (s *stepStage) writeLine(a *arguments) {
	l := s.leases[s.id(a)]
	w := task.JournalWrite{
		ID: l.ID, Token: l.Token, Kind: task.EntryKind(slices.Index(entryKindNames, a.verb)), ConfirmsFailures: !a.flag("old"),
		Keep: a.flag("keep"), Interrupt: a.flag("interrupt"), Failed: a.has("error"), Duration: a.duration("for"), Until: a.time("until"),
		Run: a.flag("run"), Stopped: a.flag("stopped"), Attempt: uint32(a.number("attempt")), PlainSleep: a.flag("plain"),
		Mailbox: a.value("mailbox"), ForgetPrefix: a.value("prefix"), Detail: stepValue(a.value("detail")), DelayRequested: a.flag("requested"),
		Reopen: task.Reopen(slices.Index([]string{"", "retry", "operator"}, a.value("reopen"))), SaveNumber: a.number("save"),
		Forget: s.numbers(l.ID, a.list("forget")), Cancel: s.numbers(l.ID, a.list("cancel")), Confirm: s.numbers(l.ID, a.list("confirm")),
	}
	w.Value = stepValue(cmp.Or(a.value("value"), a.value("error")))
	for _, name := range a.list("of") {
		w.Candidates = append(w.Candidates, s.numbers(l.ID, []string{name})...)
	}
	if w.Kind != task.NoEntry {
		w.Name = a.word()
	}
	if w.Kind == task.EntryChild {
		w.Child = &task.NewTask{Queue: "q", UniqueKey: a.value("key")}
	}
	r := s.change(a, &task.WriteJournal{Writes: []task.JournalWrite{w}})
	for i := range r.Notes[0].Candidates {
		s.printf("  candidate %s", describeEntry(&r.Notes[0].Candidates[i]))
	}
	if n := r.Notes[0]; n.Iteration != 0 || n.CancelRequested {
		s.printf("%s: iteration %d, cancel requested %v", a.line, n.Iteration, n.CancelRequested)
	}
}

func (s *stepStage) leaseLine() {
	l := s.next()
	s.leases[l.ID] = l
	text := fmt.Sprintf("leased task %d, attempt %d of %d", l.ID, l.Attempt, l.MaxAttempts)
	if l.Journal != nil {
		same(s.t, "entries in the lease", len(l.Journal.Entries), int(l.Journal.Total))
		text += fmt.Sprintf(", %d entries", l.Journal.Total)
		if len(l.Journal.Iterations) > 0 {
			text += fmt.Sprint(", iterations ", l.Journal.Iterations)
		}
	}
	if l.KeyPrefix != "" {
		text += ", keys " + strings.TrimLeft(l.KeyPrefix, "0")
	}
	if l.CancelRequested {
		text += ", cancel requested"
	}
	s.printf("%s", text)
}

func (s *stepStage) sendLine(a *arguments) {
	c := &task.Signal{MessageID: a.value("id"), Payload: stepValue(a.value("value"))}
	if c.UniqueKey = a.value("start"); c.UniqueKey != "" {
		c.Queue, c.Start = "q", &task.NewTask{Queue: "q", Kind: a.value("kind")}
	} else {
		c.ID = s.id(a)
	}
	c.Name = a.word()
	item := s.change(a, c).Items[0]
	if t, ok := s.ended[item.ID]; ok {
		s.printf("received before the end: %v", t.Received(c))
	} else if item.Other != 0 {
		s.printf("task %d: %s", item.ID, []string{task.SignalQueued: "queued", task.SignalStarted: "started"}[item.Other])
	}
}

func (s *stepStage) showTask(id task.ID) {
	t, live := s.view().Task(id)
	entries := s.replicas[0].journal(s.t, id)
	if !live {
		t = s.ended[id]
		entries = t.ReadJournal(0, 1<<30).Entries
	}
	text := strings.TrimSpace(fmt.Sprintf("task %d: %v %v", id, t.State, t.Reason))
	if t.Failures+uint16(t.WorkerDeaths) > 0 {
		text += fmt.Sprintf(", %d failures, %d deaths", t.Failures, t.WorkerDeaths)
	}
	if len(t.WaitingFor) > 0 {
		text += fmt.Sprint(", waiting for ", t.WaitingFor)
	}
	if t.Unreceived > 0 {
		text += fmt.Sprintf(", %d unreceived", t.Unreceived)
	}
	if len(t.MissedSteps) > 0 {
		text += fmt.Sprint(", missed ", t.MissedSteps)
	}
	s.printf("%s", text)
	for i := range entries {
		s.printf("  %s", describeEntry(&entries[i]))
	}
	failures, _ := s.view().StandingFailures(id, 5)
	for i := range failures {
		if f := &failures[i]; t.State == task.DeadLetter {
			s.printf("  a retry replays %q, followed by %q, undecided %v", f.Name, f.Next.Name, f.Undecided)
		}
	}
}

func describeEntry(e *task.JournalEntry) string {
	words := []string{entryKindNames[e.Kind], e.Name, entryStateNames[e.State]}
	text := max(len(e.Value)-int(e.DetailLen), 0)
	short := func(b []byte) string { return strings.Replace(string(b), strings.Repeat("+", 300), "", 1) }
	for _, part := range []struct {
		set  bool
		word string
	}{
		{text > 0, short(e.Value[:text])}, {text < len(e.Value), "detail=" + short(e.Value[text:])}, {e.Omitted, "omitted"},
		{e.OnDisk, "on-disk"}, {e.Provisional, "provisional"}, {e.Reopened, "reopened"}, {e.Confirmed, "confirmed"},
		{e.Interrupted, "interrupted"}, {e.Run, "run"}, {e.PlainSleep, "plain"}, {e.Supplied, "supplied"},
	} {
		if part.set {
			words = append(words, part.word)
		}
	}
	return strings.Join(words, " ")
}
