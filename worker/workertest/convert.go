package workertest

import (
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file converts between the API's messages and the state machine's types. The servers have
// their own conversions, but importing those would link the servers' storage into a user's tests,
// so the few that a journal needs are repeated here.

// These tables map enumeration values between the state machine and the API.
var (
	entryKinds = []pb.JournalEntry_Kind{
		task.EntryStep:       pb.JournalEntry_step,
		task.EntryCheckpoint: pb.JournalEntry_checkpoint,
		task.EntrySleep:      pb.JournalEntry_sleep,
		task.EntrySignal:     pb.JournalEntry_signal,
		task.EntryChild:      pb.JournalEntry_child,
		task.EntryRace:       pb.JournalEntry_race,
		task.EntryMessage:    pb.JournalEntry_message,
	}
	entryStates = []pb.JournalEntry_State{
		task.EntryPending:   pb.JournalEntry_pending,
		task.EntryDone:      pb.JournalEntry_done,
		task.EntryFailed:    pb.JournalEntry_failed,
		task.EntryTimedOut:  pb.JournalEntry_timed_out,
		task.EntryCancelled: pb.JournalEntry_cancelled,
	}
	uniqueModes = map[pb.UniqueMode]task.UniqueMode{
		pb.UniqueMode_unique_default: task.UniqueReject,
		pb.UniqueMode_reject:         task.UniqueReject,
		pb.UniqueMode_return:         task.UniqueReturn,
		pb.UniqueMode_replace:        task.UniqueReplace,
		pb.UniqueMode_debounce:       task.UniqueDebounce,
	}
	reopenModes = []task.Reopen{
		pb.JournalWrite_never:       task.ReopenNever,
		pb.JournalWrite_by_retry:    task.ReopenByRetry,
		pb.JournalWrite_by_operator: task.ReopenByOperator,
		pb.JournalWrite_always:      task.ReopenAlways,
	}
)

// writeOf converts a write that is made under a lease.
func writeOf(in *pb.JournalWrite, lease task.Leased) task.JournalWrite {
	write := task.JournalWrite{
		ID:               lease.ID,
		Token:            lease.Token,
		Kind:             task.EntryKind(slices.Index(entryKinds, in.GetKind())),
		Name:             in.GetName(),
		Value:            in.GetValue(),
		Duration:         durationOf(in.GetSeconds()),
		Revision:         in.GetRevision(),
		Forget:           in.GetForget(),
		Cancel:           in.GetCancel(),
		Detail:           in.GetErrorDetail(),
		Reopen:           reopenModes[in.GetReopen()],
		Confirm:          in.GetConfirm(),
		ConfirmsFailures: in.GetConfirmsFailures(),
		ForgetPrefix:     in.GetForgetPrefix(),
		Mailbox:          in.GetMailbox(),
		Candidates:       in.GetCandidates(),
		Keep:             in.GetKeep(),
		Interrupt:        in.GetInterrupt(),
		Run:              in.GetRun(),
		Stopped:          in.GetStopped(),
		Attempt:          in.GetAttempt(),
		SaveNumber:       in.GetSaveNumber(),
		DelayRequested:   in.GetDelayRequested(),
	}

	// A sleep whose name looks like a step's backoff is taken for one, unless the write says that it
	// is the handler's own sleep.
	markedPlain := in.Backoff != nil && !in.GetBackoff()
	write.PlainSleep = markedPlain && task.NamesBackoff(write.Kind, write.Name)

	if in.GetError() != "" {
		write.Failed = true
		write.Value = []byte(in.GetError())
	}
	if in.GetUntil() != nil {
		write.Until = in.GetUntil().AsTime().UnixMicro()
	}
	if in.GetChild() != nil {
		write.Child = standInFor(in.GetChild())
	}
	return write
}

// standInFor returns the task that represents a child in the state machine. It has only the options
// that decide whether the child is accepted, and whether it waits for others. Keys are scoped to a
// queue, but all stand-ins share one queue, so each key is prefixed with the name of the child's
// real queue.
func standInFor(child *pb.NewTask) *task.NewTask {
	newTask := &task.NewTask{Queue: childQueue, Kind: "test"}
	if key := child.GetUniqueKey(); key != "" {
		newTask.UniqueKey = child.GetQueue() + "/" + key
		newTask.UniqueMode = uniqueModes[child.GetUniqueMode()]
		newTask.UniqueWindow = durationOf(child.GetUniqueWindowSeconds())
	}
	if child.GetOrdered() {
		newTask.SingletonKey = child.GetQueue() + "/" + child.GetSingletonKey()
		newTask.Ordered = true
	}
	if len(child.GetDependsOn())+len(child.GetDependencies()) > 0 {
		newTask.DependsOn = []task.ID{1} // the state machine refuses a child with any dependency
	}
	return newTask
}

// viewPage converts a page of the state machine's journal to the API's message. The caller holds mu.
func (j *Journal) viewPage(page task.JournalPage) *pb.Journal {
	out := &pb.Journal{Total: page.Total, Iterations: map[string]uint32{}}
	for i := range page.Entries {
		out.Entries = append(out.Entries, j.viewEntry(&page.Entries[i]))
	}
	for _, iteration := range page.Iterations {
		out.Iterations[iteration.Prefix] = iteration.Number
	}
	return out
}

// viewEntry converts an entry of the state machine's journal to the API's message. A child's ID is
// derived from its parent's, so that it is unique among all descendants. The caller holds mu.
func (j *Journal) viewEntry(entry *task.JournalEntry) *pb.JournalEntry {
	out := &pb.JournalEntry{
		Number:      entry.Number,
		Position:    entry.Position,
		Kind:        entryKinds[entry.Kind],
		Name:        entry.Name,
		State:       entryStates[entry.State],
		Revision:    entry.Revision,
		StartedAt:   timestampOf(entry.StartedAt),
		FinishedAt:  timestampOf(entry.FinishedAt),
		Deadline:    timestampOf(entry.Deadline),
		Provisional: entry.Provisional,
		Reopened:    entry.Reopened,
		Interrupted: entry.Interrupted,
		Mailbox:     entry.Mailbox,
		Candidates:  entry.Candidates,
	}

	if entry.Run {
		out.Run = new(true)
	}
	if task.NamesBackoff(entry.Kind, entry.Name) {
		out.Backoff = new(!entry.PlainSleep)
	}
	if entry.Supplied {
		out.Supplied = new(true)
	}
	if entry.SaveNumber != 0 {
		out.SaveNumber = new(entry.SaveNumber)
	}
	if entry.Attempt != 0 {
		out.Attempt = new(entry.Attempt)
	}

	// The value of a failed entry is the error's message, followed by its detail.
	messageLen := len(entry.Value) - int(entry.DetailLen)
	switch {
	case entry.State != task.EntryFailed:
		out.Value = entry.Value
		out.ValueBytes = entry.ValueLen
		out.ValueOmitted = entry.Omitted
	case messageLen >= 0:
		out.Error = string(entry.Value[:messageLen])
		out.ErrorDetail = entry.Value[messageLen:]
	}

	if entry.Child != 0 {
		out.ChildId = fmt.Sprintf("%s.%d", j.taskID, entry.Number)
	}
	return out
}

// durationOf converts the API's seconds to the state machine's microseconds.
func durationOf(seconds float64) task.Duration { return task.Duration(math.Round(seconds * 1e6)) }

// timestampOf converts a time. It returns nil for 0.
func timestampOf(t task.Time) *timestamppb.Timestamp {
	if t == 0 {
		return nil
	}
	return timestamppb.New(time.UnixMicro(t))
}
