package message

import (
	"cmp"
	"math"
	"slices"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxImportedTask limits the size of an imported task with its journal, so that it fits in a log
// entry.
const maxImportedTask = 1280 << 10

// importedJournal converts the journal and parent of an exported task. A suspended task is imported
// as pending, and suspends again when it runs. A finished task starts from the beginning, as in a
// retry.
func importedJournal(out *ImportItem, t *pb.Task) (err error) {
	if err := importedInheritance(out, t); err != nil || out.State.Finished() {
		return err
	}
	if t.GetSpawnedBy() != "" {
		if out.SpawnedBy, err = TaskID("spawned_by", t.GetSpawnedBy()); err != nil {
			return err
		}
	}
	for _, why := range []task.Reason{task.ReasonSleeping, task.ReasonWaitingForSignal, task.ReasonWaitingForChildren} {
		if t.GetReason() == why.String() && (out.State == task.Scheduled || out.State == task.Blocked) {
			out.State = task.Pending
			out.RunAt = 0
			out.Started = true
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

// importedInheritance converts the keys of an exported task and, unless it has finished, its
// message IDs and graceful cancellation.
func importedInheritance(out *ImportItem, t *pb.Task) (err error) {
	in := task.Inheritance{KeyPrefix: t.GetKeyPrefix()}
	j := t.GetJournal()
	if err := CheckLength("", "key_prefix", in.KeyPrefix, task.MaxKeyPrefix); err != nil {
		return err
	}
	if n := len(j.GetIterations()); n > task.MaxIterations {
		return fault.OverLimit("journal.iterations", n, "prefixes", task.MaxIterations, "remove the lowest")
	}
	if n := len(j.GetMessageDigests()); n > task.MaxMessages {
		return fault.OverLimit("journal.message_digests", n, "elements", task.MaxMessages, "remove the first")
	}
	for prefix, n := range j.GetIterations() {
		in.Iterations = append(in.Iterations, task.Iteration{Prefix: prefix, Number: n})
	}
	slices.SortFunc(in.Iterations, func(a, b task.Iteration) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Prefix, b.Prefix))
	})
	if !out.State.Finished() {
		in.Digests = j.GetMessageDigests()
		if in.Cancel.At, err = Moment("", "cancel_at", t.GetCancelAt()); err != nil {
			return err
		}
		if t.GetCancelDelivered() {
			in.Cancel.Delivered = math.MaxUint32 // an export does not say where
		}
	}
	if in.Cancel != (task.Cancellation{}) {
		in.Cancel.Reason = task.ReasonCancelled
	}
	if in.KeyPrefix != "" || len(in.Iterations)+len(in.Digests) > 0 || in.Cancel.Reason != task.NoReason {
		out.Inherits = &in
	}
	return nil
}

func importedEntry(in *pb.JournalEntry) (e task.JournalEntry, err error) {
	e = task.JournalEntry{Name: in.GetName(), Value: in.GetValue(), Omitted: in.GetValueOmitted(), Revision: in.GetRevision()}
	e.Number = in.GetNumber()
	e.Position = in.GetPosition()
	e.Provisional = in.GetProvisional()
	e.ByOperator = in.GetByOperator()
	e.Reopened = in.GetReopened()
	e.Confirmed = in.GetConfirmed()
	e.Mailbox = in.GetMailbox()
	e.Digest = in.GetMessageDigest()
	e.Starts = in.GetStarts()
	e.Candidates = in.GetCandidates()
	e.Keep = in.GetKeep()
	e.Interrupted = in.GetInterrupted()
	e.Run = in.GetRun()
	e.Attempt = in.GetAttempt()
	e.SaveNumber = in.GetSaveNumber()
	if e.Kind, err = parseEntryKind(in.GetKind()); err != nil {
		return e, err
	}
	if err = CheckEntryName(e.Name); err != nil {
		return e, err
	}
	if e.Value, e.TypesLen, err = withTypes("value", e.Value, in.GetValueTypes()); err != nil {
		return e, err
	}
	e.PlainSleep = isPlainSleep(e.Kind, e.Name, in.Backoff)
	e.Supplied = in.GetSupplied()
	state := slices.Index(entryStates[:], in.GetState())
	e.State = task.EntryState(max(state, 0))
	switch {
	case state <= 0:
		return e, fault.Invalid("state must be pending, done, failed, timed_out or cancelled")
	case e.Omitted && e.Kind != task.EntryChild:
		return e, fault.Invalid("value is missing: the task was read without its values")
	case e.State == task.EntryFailed:
		e.Value = append([]byte(excerpt.Head(in.GetError(), MaxErrorText)), in.GetErrorDetail()...)
		e.DetailLen = uint32(len(in.GetErrorDetail()))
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
