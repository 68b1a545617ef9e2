package message

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// MaxJournalWrites limits the writes in one WriteJournal request.
	MaxJournalWrites = 1000
	// JournalPage is the size of a page of ReadJournal and ListSteps. The largest entry fits.
	JournalPage = task.MaxEntryValue + 4<<10
)

// keptValues explains a missing value. It names both causes, because the queue's setting may have
// changed since the task finished.
const keptValues = "a task keeps large values only if its queue has --keep-step-values when it finishes, and up to 1 MiB in total"

var entryKinds = [...]pb.JournalEntry_Kind{
	task.EntryStep: pb.JournalEntry_step, task.EntryCheckpoint: pb.JournalEntry_checkpoint, task.EntrySleep: pb.JournalEntry_sleep,
	task.EntrySignal: pb.JournalEntry_signal, task.EntryChild: pb.JournalEntry_child, task.EntryRace: pb.JournalEntry_race,
	task.EntryMessage: pb.JournalEntry_message,
}

var entryStates = [...]pb.JournalEntry_State{
	task.EntryPending: pb.JournalEntry_pending, task.EntryDone: pb.JournalEntry_done, task.EntryFailed: pb.JournalEntry_failed,
	task.EntryTimedOut: pb.JournalEntry_timed_out, task.EntryCancelled: pb.JournalEntry_cancelled,
}

// ViewJournal converts a page whose values are not on disk. It returns nil for an empty journal.
func ViewJournal(p *task.JournalPage) *pb.Journal {
	if p == nil || p.Total == 0 && len(p.Iterations) == 0 {
		return nil
	}
	out := &pb.Journal{Total: p.Total, More: p.More, Entries: make([]*pb.JournalEntry, len(p.Entries)), MessageDigests: p.Digests}
	for i := range p.Entries {
		out.Entries[i] = ViewEntry(&p.Entries[i])
	}
	if len(p.Iterations) > 0 {
		out.Iterations = make(map[string]uint32, len(p.Iterations))
	}
	for _, i := range p.Iterations {
		out.Iterations[i.Prefix] = i.Number
	}
	return out
}

// SetJournalVersion adds what a worker needs to update its copy of a journal to a page of changes.
func SetJournalVersion(out *pb.Journal, c *task.JournalChanges) {
	out.Version = c.Version
	for _, r := range c.Unchanged {
		out.Unchanged = append(out.Unchanged, &pb.NumberRange{First: r.First, Last: r.Last})
	}
}

// ViewEntry converts one entry.
func ViewEntry(e *task.JournalEntry) *pb.JournalEntry {
	out := &pb.JournalEntry{
		Number: e.Number, Kind: entryKinds[e.Kind], Name: e.Name, State: entryStates[e.State], Revision: e.Revision, Awaited: e.Awaited,
		StartedAt: Timestamp(e.StartedAt), FinishedAt: Timestamp(e.FinishedAt), Deadline: Timestamp(e.Deadline), Position: e.Position,
		Provisional: e.Provisional, Reopened: e.Reopened, Interrupted: e.Interrupted, Mailbox: e.Mailbox, Candidates: e.Candidates,
		Confirmed: ifSet(e.Confirmed), ByOperator: ifSet(e.ByOperator), Keep: ifSet(e.Keep),
		MessageDigest: ifSet(e.Digest), Starts: ifSet(e.Starts), Run: ifSet(e.Run), Attempt: ifSet(e.Attempt),
		Supplied: ifSet(e.Supplied), SaveNumber: ifSet(e.SaveNumber),
	}
	if task.NamesBackoff(e.Kind, e.Name) {
		out.Backoff = new(!e.PlainSleep)
	}
	switch {
	case e.State != task.EntryFailed:
		out.Value = e.Value
		out.ValueBytes = e.ValueLen
		out.ValueOmitted = e.Omitted
	case e.Omitted:
		out.Error = "the error text was not kept: " + keptValues
	default:
		text := max(len(e.Value)-int(e.DetailLen), 0)
		out.Error, out.ErrorDetail = strings.ToValidUTF8(string(e.Value[:text]), "\uFFFD"), e.Value[text:]
	}
	if e.Child != 0 {
		out.ChildId = e.Child.String()
	}
	return out
}

// ifSet returns the value of an optional field, which is absent for the zero value.
func ifSet[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return new(v)
}

// CheckEntryName checks the name of a step, checkpoint, sleep, signal or child.
func CheckEntryName(name string) error {
	switch {
	case name == "":
		return fault.Invalid("name is required")
	case hasControl(name):
		return fault.Invalid("name %q has a control character, such as a newline: remove it", Clip(name))
	}
	return CheckLength("", "name", name, task.MaxEntryName)
}

func parseEntryKind(kind pb.JournalEntry_Kind) (task.EntryKind, error) {
	if i := slices.Index(entryKinds[:], kind); i > 0 {
		return task.EntryKind(i), nil
	}
	return 0, fault.Invalid("kind must be step, checkpoint, sleep, signal, child or race")
}

// JournalWrite checks and converts a write. It shares the request's strings and values.
func (l Limits) JournalWrite(in *pb.JournalWrite) (w task.JournalWrite, err error) {
	w = task.JournalWrite{Token: in.GetToken(), Name: in.GetName(), Revision: in.GetRevision(), Forget: in.GetForget(), Cancel: in.GetCancel()}
	if w.ID, err = TaskID("task_id", in.GetTaskId()); err != nil {
		return w, err
	}
	if w.Token == 0 {
		return w, fault.Invalid("token is required: the lease's token")
	}
	if in.GetKind() != pb.JournalEntry_kind_unspecified || w.Name != "" || len(w.Forget)+len(w.Cancel)+len(in.GetConfirm()) == 0 {
		if w.Kind, err = parseEntryKind(in.GetKind()); err != nil {
			return w, err
		}
		if err = CheckEntryName(w.Name); err != nil {
			return w, err
		}
	}
	if w.Duration, err = Microseconds("", "seconds", in.GetSeconds()); err != nil {
		return w, err
	}
	if w.Value, err = bytesOrJSON("value", in.GetValue(), in.GetValueJson(), task.MaxEntryValue); err != nil {
		return w, err
	}
	switch {
	case len(w.Value) > 0 && w.Kind != task.EntryStep && w.Kind != task.EntryCheckpoint:
		return w, fault.Invalid("value applies only to a step or checkpoint")
	case in.GetError() != "" && (w.Kind != task.EntryStep || len(w.Value) > 0):
		return w, fault.Invalid("error applies only to a step without a value")
	case (in.GetChild() != nil) != (w.Kind == task.EntryChild):
		return w, fault.Invalid("child is required for the kind child, and not allowed for other kinds")
	case in.GetError() != "":
		w.Failed, w.Value = true, []byte(CutText(in.GetError(), MaxErrorText))
	case w.Kind == task.EntryChild:
		if w.Child, err = l.child(in.GetChild()); err != nil {
			return w, err
		}
	}
	return w, stepRules(&w, in)
}

var reopens = [...]pb.JournalWrite_Reopen{
	task.ReopenNever: pb.JournalWrite_never, task.ReopenByRetry: pb.JournalWrite_by_retry, task.ReopenByOperator: pb.JournalWrite_by_operator,
	task.ReopenAlways: pb.JournalWrite_always,
}

// stepRules checks and converts the fields of a write that require task.LevelStepRules.
func stepRules(w *task.JournalWrite, in *pb.JournalWrite) (err error) {
	w.Detail = in.GetErrorDetail()
	w.Confirm = in.GetConfirm()
	w.ConfirmsFailures = in.GetConfirmsFailures()
	w.ForgetPrefix = in.GetForgetPrefix()
	w.Mailbox = in.GetMailbox()
	w.Candidates = in.GetCandidates()
	w.Keep = in.GetKeep()
	w.Interrupt = in.GetInterrupt()
	w.Run = in.GetRun()
	w.Stopped = in.GetStopped()
	w.Attempt = in.GetAttempt()
	w.DelayRequested = in.GetDelayRequested()
	w.PlainSleep, w.SaveNumber = isPlainSleep(w.Kind, w.Name, in.Backoff), in.GetSaveNumber()
	reopen := slices.Index(reopens[:], in.GetReopen())
	w.Reopen = task.Reopen(max(reopen, 0))
	switch {
	case w.Kind == task.EntryMessage:
		return fault.Invalid("a worker cannot write a message: send it with SignalTask")
	case reopen < 0:
		return fault.Invalid("reopen must be never, by_retry, by_operator or always")
	case w.Reopen == task.ReopenAlways && !w.Run:
		return fault.Invalid("reopen always requires run")
	case !w.Failed && (len(w.Detail) > 0 || reopen != 0):
		return fault.Invalid("error_detail and reopen apply only to a step with an error")
	case len(w.Detail) > task.MaxErrorDetail:
		return fault.OverLimit("error_detail", len(w.Detail), "bytes", task.MaxErrorDetail, "shorten it or leave it out")
	case (len(w.Candidates) > 0) != (w.Kind == task.EntryRace), w.Keep && w.Kind != task.EntryRace:
		return fault.Invalid("candidates is required for the kind race; candidates and keep are not allowed for other kinds")
	case w.Interrupt && (w.Kind != task.EntryStep || w.Failed || len(w.Value) > 0):
		return fault.Invalid("interrupt applies only to a step without a value or error")
	case w.Stopped && !w.Interrupt, w.Run && !w.Interrupt && !w.Failed:
		return fault.Invalid("stopped requires interrupt, and run requires interrupt or error")
	case w.Attempt != 0 && !w.Failed, w.Attempt > task.MaxStepAttempt:
		return fault.Invalid("attempt applies only to a step with an error, and is at most %d", task.MaxStepAttempt)
	case w.DelayRequested && w.Attempt == 0:
		return fault.Invalid("delay_requested requires attempt")
	case in.GetBackoff() && !task.NamesBackoff(w.Kind, w.Name):
		return fault.Invalid("backoff applies only to a sleep named \"NAME (retry)\", where NAME is the step's name")
	case w.SaveNumber != 0 && w.Kind != task.EntryCheckpoint:
		return fault.Invalid("save_number applies only to a checkpoint")
	case w.Mailbox != "" && (w.Kind != task.EntrySignal || CheckEntryName(w.Mailbox) != nil):
		return fault.Invalid("mailbox applies only to a signal, and has up to %d bytes without control characters", task.MaxEntryName)
	case in.GetUntil() == nil:
	case w.Kind != task.EntrySleep || w.Duration != 0:
		return fault.Invalid("until applies only to a sleep without seconds")
	case in.GetUntil().GetSeconds() <= 0: // any time in the past ends the sleep at once
		w.Until = 1
	default:
		if w.Until, err = Moment("", "until", in.GetUntil()); err != nil {
			return err
		}
	}
	return CheckLength("", "forget_prefix", w.ForgetPrefix, task.MaxEntryName)
}

// isPlainSleep reports whether the field backoff says that an entry is not the backoff that its
// name suggests.
func isPlainSleep(kind task.EntryKind, name string, backoff *bool) bool {
	return backoff != nil && !*backoff && task.NamesBackoff(kind, name)
}

// LimitWrite adapts a write to the cluster's feature level, or refuses it if it needs a higher one.
// Confirmations are not needed below task.LevelStepRules.
func LimitWrite(w *task.JournalWrite, level uint32) error {
	w.ConfirmsFailures = w.ConfirmsFailures && level >= task.LevelStepRules
	w.DelayRequested = w.DelayRequested && level >= task.LevelFailureStreaks
	if level < task.LevelStepRepairs {
		w.PlainSleep, w.SaveNumber = false, 0
	}
	if level >= task.LevelStepAttempts {
		adoptAttempt(w)
	}
	if option, required := newestOption(w.Child); level < required {
		return fault.Invalid("child.%s requires feature level %d: finish upgrading all members", option, required)
	}
	if required := w.Level(); level < required && w.UsesStepRules() {
		return fault.Invalid("the write has a field that requires feature level %d: finish upgrading all members", required)
	}
	return nil
}

// newestOption returns the option of a child that requires the highest feature level, and that
// level. It returns 0 if child is nil, or has no option that is newer than durable steps.
func newestOption(child *task.NewTask) (option string, level uint32) {
	switch {
	case child == nil:
	case child.GiveUpAfter != 0:
		return "give_up_after_seconds", protocol.LevelGiveUp
	case child.Cost != 0:
		return "cost", protocol.LevelCost
	case child.OnFailure.Kind != "":
		return "on_failure", task.LevelFailureHandlers
	}
	return "", 0
}

// Start checks and converts the task that a message starts.
func (l Limits) Start(req *pb.SignalTaskRequest) (*task.NewTask, error) {
	in := proto.CloneOf(req.GetStart())
	in.Queue = req.GetQueue()
	in.UniqueKey = req.GetUniqueKey()
	in.UniqueMode = pb.UniqueMode_reject
	t := new(task.NewTask)
	switch err := l.NewTask(t, in); {
	case err != nil:
		return nil, fault.Invalid("start.%v", err)
	case len(t.DependsOn)+len(t.Edges) > 0 || t.OnParentFailure != 0:
		return nil, fault.Invalid("start cannot have dependencies: enqueue the task before you send to it")
	}
	return t, nil
}

func (l Limits) child(in *pb.NewTask) (*task.NewTask, error) {
	t := new(task.NewTask)
	switch err := l.NewTask(t, in); {
	case err != nil:
		return nil, fault.Invalid("child.%v", err)
	case len(t.DependsOn)+len(t.Edges) > 0 || t.OnParentFailure != 0:
		return nil, fault.Invalid("a child cannot have dependencies: wait for the other tasks before spawning it")
	case t.UniqueMode == task.UniqueReturn || t.UniqueMode == task.UniqueDebounce:
		return nil, fault.Invalid("child.unique_mode must be reject or replace: an existing task cannot become a child")
	}
	return t, nil
}

// WriteSize approximates the size of a write in a log entry.
func WriteSize(w *task.JournalWrite) int {
	n := 48 + len(w.Name) + len(w.Value) + 5*(len(w.Forget)+len(w.Cancel))
	n += len(w.Detail) + len(w.Mailbox) + len(w.ForgetPrefix) + 5*(len(w.Confirm)+len(w.Candidates))
	if w.Child != nil {
		n += SizeOf(w.Child)
	}
	return n
}

// Suspension checks and converts the outcome of an attempt that waits for journal entries.
func Suspension(out *task.Outcome, in *pb.Suspension) error {
	if in.GetFirst() && len(in.GetEntries()) == 0 {
		return fault.Invalid("entries is required with first: one of them may have finished since it was read")
	}
	out.Kind = task.OutcomeSuspend
	out.Await = in.GetEntries()
	out.First = in.GetFirst()
	return nil
}

// MissedSteps returns the names that a task can keep of those that a worker reports. It never
// fails, because an outcome must not be lost for the sake of a warning.
func MissedSteps(names []string, level func() uint32) []string {
	if len(names) == 0 || level() < task.LevelStepRepairs {
		return nil
	}
	first := slices.Clone(names[:min(len(names), task.MaxMissedSteps)])
	return slices.DeleteFunc(first, func(name string) bool { return len(name) > task.MaxEntryName })
}

// CompleteStep checks and converts the result that an operator supplies for a step.
func CompleteStep(req *pb.CompleteStepRequest) (c *task.CompleteStep, err error) {
	c = &task.CompleteStep{Name: req.GetName()}
	if c.ID, err = TaskID("task_id", req.GetTaskId()); err != nil {
		return nil, err
	}
	if err := CheckEntryName(c.Name); err != nil {
		return nil, err
	}
	c.Result, err = bytesOrJSON("result", req.GetResult(), req.GetResultJson(), task.MaxEntryValue)
	return c, err
}

// SetAddedBy adds to converted tasks the leases under which they are added to closed batches. It
// ignores a malformed lease, like any other that is not held, so the error is always nil.
func SetAddedBy(tasks []task.NewTask, in []*pb.NewTask, level func() uint32) error {
	for i, t := range in {
		by := t.GetAddedBy()
		if by == nil || tasks[i].Batch == 0 || level() < task.LevelSteps {
			continue
		}
		if id, err := task.ParseID(by.GetTaskId()); err == nil {
			tasks[i].AddedBy = task.LeaseRef{ID: id, Token: by.GetToken()}
		}
	}
	return nil
}

// Signal validates and converts a signal or message.
func (l Limits) Signal(req *pb.SignalTaskRequest) (c *task.Signal, err error) {
	c = &task.Signal{Queue: req.GetQueue(), UniqueKey: req.GetUniqueKey(), Name: req.GetName(), MessageID: req.GetMessageId()}
	if err := CheckEntryName(c.Name); err != nil {
		return nil, err
	}
	if err := CheckLength("", "message_id", c.MessageID, task.MaxEntryName); err != nil {
		return nil, err
	}
	if c.Payload, err = l.Payload(req.GetPayload(), req.GetPayloadJson()); err != nil {
		return nil, err
	}
	switch byKey := c.Queue != "" || c.UniqueKey != ""; {
	case byKey == (req.GetTaskId() != ""), byKey && (c.Queue == "" || c.UniqueKey == ""):
		return nil, fault.Invalid("either task_id, or queue and unique_key, are required")
	case byKey:
		if err := CheckQueue("", "queue", c.Queue); err != nil {
			return nil, err
		}
		if err = CheckLength("", "unique_key", c.UniqueKey, MaxUniqueKey); err == nil && req.GetStart() != nil {
			c.Start, err = l.Start(req)
		}
		return c, err
	case req.GetStart() != nil:
		return nil, fault.Invalid("start requires queue and unique_key instead of task_id")
	}
	if c.ID, err = TaskID("task_id", req.GetTaskId()); err == nil && c.ID == 0 {
		err = fault.Invalid("task_id is not a valid task ID: IDs start at 1")
	}
	return c, err
}
