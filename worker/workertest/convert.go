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

// The servers' conversions between the API and the state machine would link their storage, so these
// are the few that a journal needs.

var (
	kinds = []pb.JournalEntry_Kind{
		task.EntryStep: pb.JournalEntry_step, task.EntryCheckpoint: pb.JournalEntry_checkpoint, task.EntrySleep: pb.JournalEntry_sleep,
		task.EntrySignal: pb.JournalEntry_signal, task.EntryChild: pb.JournalEntry_child, task.EntryRace: pb.JournalEntry_race,
		task.EntryMessage: pb.JournalEntry_message,
	}
	states = []pb.JournalEntry_State{
		task.EntryPending: pb.JournalEntry_pending, task.EntryDone: pb.JournalEntry_done, task.EntryFailed: pb.JournalEntry_failed,
		task.EntryTimedOut: pb.JournalEntry_timed_out, task.EntryCancelled: pb.JournalEntry_cancelled,
	}
	uniqueModes = map[pb.UniqueMode]task.UniqueMode{
		pb.UniqueMode_unique_default: task.UniqueReject, pb.UniqueMode_reject: task.UniqueReject, pb.UniqueMode_return: task.UniqueReturn,
		pb.UniqueMode_replace: task.UniqueReplace, pb.UniqueMode_debounce: task.UniqueDebounce,
	}
	reopens = []task.Reopen{
		pb.JournalWrite_never: task.ReopenNever, pb.JournalWrite_by_retry: task.ReopenByRetry, pb.JournalWrite_by_operator: task.ReopenByOperator,
		pb.JournalWrite_always: task.ReopenAlways,
	}
)

func writeOf(in *pb.JournalWrite, lease task.Leased) task.JournalWrite {
	w := task.JournalWrite{
		ID: lease.ID, Token: lease.Token, Kind: task.EntryKind(slices.Index(kinds, in.GetKind())), Name: in.GetName(), Value: in.GetValue(),
		Duration: task.Duration(math.Round(in.GetSeconds() * 1e6)), Revision: in.GetRevision(), Forget: in.GetForget(), Cancel: in.GetCancel(),
		Detail: in.GetErrorDetail(), Reopen: reopens[in.GetReopen()], Confirm: in.GetConfirm(), ConfirmsFailures: in.GetConfirmsFailures(),
		ForgetPrefix: in.GetForgetPrefix(), Mailbox: in.GetMailbox(), Candidates: in.GetCandidates(), Keep: in.GetKeep(),
		Interrupt: in.GetInterrupt(), Run: in.GetRun(), Stopped: in.GetStopped(), Attempt: in.GetAttempt(), SaveNumber: in.GetSaveNumber(),
	}
	w.DelayRequested = in.GetDelayRequested()
	w.PlainSleep = in.Backoff != nil && !in.GetBackoff() && task.NamesBackoff(w.Kind, w.Name)
	if in.GetError() != "" {
		w.Failed, w.Value = true, []byte(in.GetError())
	}
	if in.GetUntil() != nil {
		w.Until = in.GetUntil().AsTime().UnixMicro()
	}
	if in.GetChild() != nil {
		w.Child = standIn(in.GetChild())
	}
	return w
}

// standIn returns the task that represents a child in the state machine. It has the options that
// decide whether the child is accepted, and whether it waits for others. All stand-ins share a
// queue, so their keys include the child's.
func standIn(child *pb.NewTask) *task.NewTask {
	t := &task.NewTask{Queue: childQueue, Kind: "test"}
	if key := child.GetUniqueKey(); key != "" {
		t.UniqueKey, t.UniqueMode = child.GetQueue()+"/"+key, uniqueModes[child.GetUniqueMode()]
		t.UniqueWindow = task.Duration(math.Round(child.GetUniqueWindowSeconds() * 1e6))
	}
	if child.GetOrdered() {
		t.SingletonKey, t.Ordered = child.GetQueue()+"/"+child.GetSingletonKey(), true
	}
	if len(child.GetDependsOn())+len(child.GetDependencies()) > 0 {
		t.DependsOn = []task.ID{1} // the state machine refuses a child with any dependency
	}
	return t
}

// viewPage converts a page. The caller holds mu.
func (j *Journal) viewPage(page task.JournalPage) *pb.Journal {
	out := &pb.Journal{Total: page.Total, Iterations: map[string]uint32{}}
	for i := range page.Entries {
		out.Entries = append(out.Entries, j.view(&page.Entries[i]))
	}
	for _, i := range page.Iterations {
		out.Iterations[i.Prefix] = i.Number
	}
	return out
}

// view converts an entry. A child's ID is derived from its parent's, so that it is unique among all
// descendants. The caller holds mu.
func (j *Journal) view(e *task.JournalEntry) *pb.JournalEntry {
	out := &pb.JournalEntry{
		Number: e.Number, Position: e.Position, Kind: kinds[e.Kind], Name: e.Name, State: states[e.State], Revision: e.Revision,
		StartedAt: stamp(e.StartedAt), FinishedAt: stamp(e.FinishedAt), Deadline: stamp(e.Deadline),
		Provisional: e.Provisional, Reopened: e.Reopened, Interrupted: e.Interrupted, Mailbox: e.Mailbox, Candidates: e.Candidates,
	}
	if e.Run {
		out.Run = new(true)
	}
	if task.NamesBackoff(e.Kind, e.Name) {
		out.Backoff = new(!e.PlainSleep)
	}
	if e.Supplied {
		out.Supplied = new(true)
	}
	if e.SaveNumber != 0 {
		out.SaveNumber = new(e.SaveNumber)
	}
	if e.Attempt != 0 {
		out.Attempt = new(e.Attempt)
	}
	if text := len(e.Value) - int(e.DetailLen); e.State != task.EntryFailed {
		out.Value = e.Value
		out.ValueBytes = e.ValueLen
		out.ValueOmitted = e.Omitted
	} else if text >= 0 {
		out.Error, out.ErrorDetail = string(e.Value[:text]), e.Value[text:]
	}
	if e.Child != 0 {
		out.ChildId = fmt.Sprintf("%s.%d", j.taskID, e.Number)
	}
	return out
}

func stamp(t task.Time) *timestamppb.Timestamp {
	if t == 0 {
		return nil
	}
	return timestamppb.New(time.UnixMicro(t))
}
