package tasks

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file has the methods of StepService that workers call while they run a task with durable
// steps. Each request identifies the worker's lease by the task's ID and the fencing token.
//
// A task's journal is the list of what its handler has done so far, with one entry for each step,
// checkpoint, sleep, wait or child task. A write is a worker's request to change the journal.
// Package message converts entries and writes to and from their protobuf forms.

// Suspend ends an attempt until journal entries are ready.
func (s *StepService) Suspend(
	ctx context.Context,
	req *pb.SuspendRequest,
) (*pb.SuspendResponse, error) {
	return s.workers.Suspend(ctx, req)
}

// WriteStream stores the text that running steps stream.
func (s *StepService) WriteStream(
	ctx context.Context,
	req *pb.WriteStreamRequest,
) (*pb.WriteStreamResponse, error) {
	return s.streams.Write(ctx, req)
}

// ReadJournal returns a page of the journal of a leased task.
func (s *StepService) ReadJournal(
	ctx context.Context,
	req *pb.ReadJournalRequest,
) (*pb.ReadJournalResponse, error) {
	id, err := message.TaskID("task_id", req.GetTaskId())
	if err != nil {
		return nil, err
	}

	out := &pb.ReadJournalResponse{Journal: &pb.Journal{}}
	err = s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		if !permit.From(ctx).Leases(v, id) {
			return &fault.Task{ID: id, Code: task.NotLive}
		}
		if _, token, held := v.LeaseOf(id); !held || token != req.GetToken() {
			return &fault.Task{ID: id, Code: task.StaleToken}
		}

		changes := v.JournalChanges(id, req.GetSince(), req.GetAfter(), message.JournalPage)
		if err := v.JournalValues(id, changes.Entries); err != nil {
			return err
		}
		isEmpty := changes.Total+uint32(len(changes.Iterations)) == 0
		if isEmpty {
			return nil
		}
		out.Journal = message.ViewJournal(&changes.JournalPage)
		message.SetJournalVersion(out.GetJournal(), &changes)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// journalWrites holds writes that have passed admitWrites and are ready to be proposed. results[i]
// belongs to writes[i] and is shared with the response, so setting its fields fills in the
// response.
type journalWrites struct {
	writes  []task.JournalWrite
	results []*pb.JournalWriteResult
}

// WriteJournal applies the writes of a worker's tasks. One task's invalid or refused write does not
// affect the others.
func (s *StepService) WriteJournal(
	ctx context.Context,
	req *pb.WriteJournalRequest,
) (*pb.WriteJournalResponse, error) {
	switch count := len(req.GetWrites()); {
	case count == 0:
		return nil, fault.Invalid("writes is required: at least one write")
	case count > message.MaxJournalWrites:
		return nil, fault.OverLimit(
			"writes", count, "elements", message.MaxJournalWrites, fault.SplitRequest)
	}

	writes := make([]task.JournalWrite, len(req.GetWrites()))
	refusals := make([]error, len(writes))
	for i, in := range req.GetWrites() {
		writes[i], refusals[i] = message.JournalWrite(in)
	}
	if err := permit.From(ctx).JournalWrites(ctx, writes, refusals); err != nil {
		return nil, err
	}

	// A write that spawns a child creates a task, and a member that is short of memory or disk space
	// refuses new tasks. That refusal must not fail the other writes, because running tasks need them
	// to finish and so to free memory. The two groups are therefore proposed separately, and only the
	// group without children is urgent.
	results, steps, children := s.admitWrites(ctx, writes, refusals)
	budget := message.MaxReply
	if err := s.proposeWrites(ctx, steps, true /* urgent */, &budget); err != nil {
		return nil, err
	}
	if err := s.proposeChildWrites(ctx, children, &budget); err != nil {
		return nil, err
	}
	return &pb.WriteJournalResponse{Results: results}, nil
}

// admitWrites returns a result for each write, and divides the admitted writes into those that
// spawn children and the rest. refusals[i] is the reason why writes[i] is already refused, or nil.
// It also renews the sessions that hold the writes' leases.
func (s *StepService) admitWrites(
	ctx context.Context,
	writes []task.JournalWrite,
	refusals []error,
) (results []*pb.JournalWriteResult, steps, children journalWrites) {
	results = make([]*pb.JournalWriteResult, len(writes))
	for i := range writes {
		write := &writes[i]
		refusal := refusals[i]
		result := &pb.JournalWriteResult{}
		results[i] = result

		// A write shows that its worker is alive. One renewal is enough for consecutive writes of the
		// same task.
		firstOfTask := i == 0 || write.ID != writes[i-1].ID
		if refusal == nil && firstOfTask {
			holder := s.workers.HolderOf(task.LeaseRef{ID: write.ID, Token: write.Token})
			s.workers.RenewAs(ctx, holder)
		}

		// A write that records an entry uses memory. If memory or a quota is nearly full, the
		// result may tell the worker to snooze the task instead of starting its next step. The
		// write is refused only if the task ignores such pauses until the limit is far exceeded.
		recordsEntry := write.Kind != task.NoEntry
		if refusal == nil && recordsEntry {
			var pause time.Duration
			pause, refusal = s.node.AdmitStep(write.ID)
			result.PauseSeconds = pause.Seconds()
		}
		if refusal != nil {
			result.Error = fault.Part(refusal)
			continue
		}

		group := &steps
		if write.Child != nil {
			group = &children
		}
		group.writes = append(group.writes, *write)
		group.results = append(group.results, result)
	}
	return results, steps, children
}

// proposeChildWrites is like proposeWrites, for the writes that spawn children. The caller's rate
// limit, or a lack of memory or disk space, fails only these writes and not the request.
func (s *StepService) proposeChildWrites(
	ctx context.Context,
	children journalWrites,
	budget *int,
) error {
	if len(children.writes) == 0 {
		return nil
	}

	refusal := access.From(ctx).TakeRate()
	if refusal == nil {
		err := s.proposeWrites(ctx, children, false /* urgent */, budget)
		isFull := errors.Is(err, raftfsm.ErrNoMemory) || errors.Is(err, raftfsm.ErrNoSpace)
		if !isFull {
			return err
		}
		refusal = err
	}

	for _, result := range children.results {
		result.Error = fault.Part(refusal)
	}
	return nil
}

// splitWrites divides writes among commands of up to message.PartBytes each. A larger write gets a
// command of its own.
func splitWrites(writes []task.JournalWrite) (commands []task.Command) {
	for len(writes) > 0 {
		count := 1
		size := message.WriteSize(&writes[0])
		for ; count < len(writes); count++ {
			size += message.WriteSize(&writes[count])
			if size > message.PartBytes {
				break
			}
		}
		commands = append(commands, &task.WriteJournal{Writes: writes[:count]})
		writes = writes[count:]
	}
	return commands
}

// proposeWrites proposes writes and sets their results. budget is the number of bytes of values
// that the response can still hold.
func (s *StepService) proposeWrites(
	ctx context.Context,
	group journalWrites,
	urgent bool,
	budget *int,
) error {
	commands := splitWrites(group.writes)
	if len(commands) == 0 {
		return nil
	}
	results, err := node.Submit(ctx, s.node, commands, urgent)
	if err != nil {
		return err
	}

	next := 0 // index into group.writes, counted across all commands
	for _, result := range results {
		for i, item := range result.Items {
			write := &group.writes[next]
			out := group.results[next]
			next++

			refusal := writeRefusal(write, item)
			if refusal == nil {
				refusal = s.setResult(ctx, out, &result, i, budget)
				s.streams.Written(ctx, write, &result.Written[i])
			}
			if refusal != nil {
				out.Error = fault.Part(refusal)
			}
		}
	}
	return nil
}

// setResult fills in out from the result of a command's i-th write, which the state machine has
// accepted. The values that it includes are subtracted from budget.
func (s *StepService) setResult(
	ctx context.Context,
	out *pb.JournalWriteResult,
	result *task.Result,
	i int,
	budget *int,
) error {
	var notes task.WriteNotes
	if result.Notes != nil {
		notes = result.Notes[i]
	}
	out.Iteration = notes.Iteration
	out.CancelRequested = notes.CancelRequested
	if notes.AttemptsLeft != 0 {
		out.AttemptsLeft = new(uint32(notes.AttemptsLeft))
	}
	if result.Written[i].Kind == task.NoEntry {
		return nil
	}

	id := result.Items[i].ID
	if err := s.readValue(ctx, id, result.Written[i:i+1], budget); err != nil {
		return err
	}

	// A race waits for the first of several entries, which are called its candidates.
	var candidates []*pb.JournalEntry
	for k := range notes.Candidates {
		if err := s.readValue(ctx, id, notes.Candidates[k:k+1], budget); err != nil {
			return err
		}
		candidates = append(candidates, message.ViewEntry(&notes.Candidates[k]))
	}

	out.Entry = message.ViewEntry(&result.Written[i])
	out.Existing = result.Items[i].Code == task.Existing
	out.Candidates = candidates
	return nil
}

// writeRefusal returns the reason why the state machine refused a write, or nil if it accepted it.
func writeRefusal(write *task.JournalWrite, item task.Item) error {
	switch item.Code {
	case task.OK, task.Existing:
		return nil
	case task.NoSuchBatch, task.BatchClosed:
		return &fault.Batch{ID: write.Child.Batch, Code: item.Code}
	case task.QuotaExceeded:
		return write.Child.Refusal()
	case task.NotLive, task.StaleToken, task.JournalFull, task.JournalChanged:
		return &fault.Task{ID: item.ID, Code: item.Code}
	case task.Invalid:
		if write.Kind == task.EntryRace {
			return fault.Invalid(
				"candidates must be numbers of sleeps, signals and children in the journal, and one must not be cancelled; " +
					"to race the losers of a race again, set keep in that race")
		}
	}
	return item.Code // an error about the child's queue
}

// readValue loads the value of an entry if it is on disk, and charges its size to the response's
// budget. The entry is passed as a slice of one element, which View.JournalValues fills in place.
func (s *StepService) readValue(
	ctx context.Context,
	id task.ID,
	entries []task.JournalEntry,
	budget *int,
) error {
	entry := &entries[0]
	if !entry.Omitted {
		if int(entry.ValueLen) > *budget {
			return fault.Unavailable("overloaded",
				"the response is too large to include the value of %q: repeat this write", entry.Name)
		}
		*budget -= int(entry.ValueLen)
	}
	if !entry.OnDisk {
		return nil
	}

	err := s.node.Read(ctx, true /* stale */, func(v *raftfsm.View) error {
		return v.JournalValues(id, entries)
	})
	if err != nil {
		return fault.Unavailable("resolve_again",
			"read the value of %q, which may have been removed during the request: %v",
			entry.Name, err)
	}
	return nil
}
