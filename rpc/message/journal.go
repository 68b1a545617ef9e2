package message

import (
	"slices"
	"strings"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// MaxJournalWrites limits the writes in one WriteJournal request.
	MaxJournalWrites = 1000
	// JournalPage is the size of a page of ReadJournal and ListSteps. The largest entry fits.
	JournalPage = task.MaxEntryValue + 4<<10
	// maxImportedTask limits the size of an imported task with its journal, so that it fits in a log entry.
	maxImportedTask = 1280 << 10
)

var entryKinds = [...]pb.JournalEntry_Kind{
	task.EntryStep: pb.JournalEntry_step, task.EntryCheckpoint: pb.JournalEntry_checkpoint, task.EntrySleep: pb.JournalEntry_sleep,
	task.EntrySignal: pb.JournalEntry_signal, task.EntryChild: pb.JournalEntry_child,
}

var entryStates = [...]pb.JournalEntry_State{
	task.EntryPending: pb.JournalEntry_pending, task.EntryDone: pb.JournalEntry_done, task.EntryFailed: pb.JournalEntry_failed,
	task.EntryTimedOut: pb.JournalEntry_timed_out, task.EntryCancelled: pb.JournalEntry_cancelled,
}

// ViewJournal converts a page whose values are not on disk. It returns nil for an empty journal.
func ViewJournal(p *task.JournalPage) *pb.Journal {
	if p == nil || p.Total == 0 {
		return nil
	}
	out := &pb.Journal{Total: p.Total, More: p.More, Entries: make([]*pb.JournalEntry, len(p.Entries))}
	for i := range p.Entries {
		out.Entries[i] = ViewEntry(&p.Entries[i])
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
	}
	switch {
	case e.State != task.EntryFailed:
		out.Value, out.ValueBytes, out.ValueOmitted = e.Value, e.ValueLen, e.Omitted
	case e.Omitted:
		out.Error = "the error text was not kept"
	default:
		out.Error = strings.ToValidUTF8(string(e.Value), "\uFFFD")
	}
	if e.Child != 0 {
		out.ChildId = e.Child.String()
	}
	return out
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
	return 0, fault.Invalid("kind must be step, checkpoint, sleep, signal or child")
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
	if in.GetKind() != pb.JournalEntry_kind_unspecified || w.Name != "" || len(w.Forget)+len(w.Cancel) == 0 {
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
		w.Child, err = l.child(in.GetChild())
	}
	return w, err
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
	out.Kind, out.Await, out.First = task.OutcomeSuspend, in.GetEntries(), in.GetFirst()
	return nil
}

// SetAddedBy adds to converted tasks the leases under which they are added to closed batches.
func SetAddedBy(tasks []task.NewTask, in []*pb.NewTask, level func() uint32) (err error) {
	for i, t := range in {
		by := t.GetAddedBy()
		if by == nil || tasks[i].Batch == 0 || level() < task.LevelSteps {
			continue
		}
		tasks[i].AddedBy.Token = by.GetToken()
		if tasks[i].AddedBy.ID, err = TaskID("added_by.task_id", by.GetTaskId()); err != nil {
			return InTask(err, i, len(in))
		}
	}
	return nil
}

// importedJournal converts the journal and parent of an exported task. A suspended task is imported as pending, and suspends again when it
// runs. A finished task starts from the beginning, as in a retry.
func importedJournal(out *ImportItem, t *pb.Task) (err error) {
	if out.State.Finished() {
		return nil
	}
	if t.GetSpawnedBy() != "" {
		if out.SpawnedBy, err = TaskID("spawned_by", t.GetSpawnedBy()); err != nil {
			return err
		}
	}
	for _, why := range []task.Reason{task.ReasonSleeping, task.ReasonWaitingForSignal, task.ReasonWaitingForChildren} {
		if t.GetReason() == why.String() && (out.State == task.Scheduled || out.State == task.Blocked) {
			out.State, out.RunAt = task.Pending, 0
		}
	}
	j := t.GetJournal()
	if j.GetMore() || len(j.GetEntries()) < int(j.GetTotal()) {
		out.Refusal = fault.Invalid("task %s: its journal has only %d of its %d entries, because an export includes the first 256 KiB: "+
			"import it from a backup, or remove the field journal to run it from the beginning", out.ID, len(j.GetEntries()), j.GetTotal())
		return nil
	}
	for i, in := range j.GetEntries() {
		e, err := importedEntry(in)
		if err != nil {
			return fault.Invalid("journal.entries[%d].%v", i, err)
		}
		out.Steps = append(out.Steps, e)
	}
	if size := ImportSize(&out.ImportedTask); size > maxImportedTask {
		out.Refusal = fault.OverLimit("task "+out.ID.String()+" with its journal", size, "bytes", maxImportedTask, "restore the backup instead")
	}
	return nil
}

func importedEntry(in *pb.JournalEntry) (e task.JournalEntry, err error) {
	e = task.JournalEntry{Name: in.GetName(), Value: in.GetValue(), Omitted: in.GetValueOmitted(), Revision: in.GetRevision()}
	e.Number, e.Position = in.GetNumber(), in.GetPosition()
	if e.Kind, err = parseEntryKind(in.GetKind()); err != nil {
		return e, err
	}
	if err = CheckEntryName(e.Name); err != nil {
		return e, err
	}
	state := slices.Index(entryStates[:], in.GetState())
	switch e.State = task.EntryState(max(state, 0)); {
	case state <= 0:
		return e, fault.Invalid("state must be pending, done, failed, timed_out or cancelled")
	case e.Omitted && e.Kind != task.EntryChild:
		return e, fault.Invalid("value is missing: the task was read without its values")
	case e.State == task.EntryFailed:
		e.Value = []byte(CutText(in.GetError(), MaxErrorText))
	}
	if in.GetChildId() != "" {
		if e.Child, err = TaskID("child_id", in.GetChildId()); err != nil {
			return e, err
		}
	}
	if e.StartedAt, err = Moment("", "started_at", in.GetStartedAt()); err != nil {
		return e, err
	}
	if e.FinishedAt, err = Moment("", "finished_at", in.GetFinishedAt()); err != nil {
		return e, err
	}
	e.Deadline, err = Moment("", "deadline", in.GetDeadline())
	return e, err
}
