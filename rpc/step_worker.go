package rpc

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

// Suspend ends an attempt until journal entries are ready.
func (s *stepService) Suspend(ctx context.Context, req *pb.SuspendRequest) (*pb.SuspendResponse, error) {
	return s.workers.Suspend(ctx, req)
}

// WriteStream stores the text that running steps stream.
func (s *stepService) WriteStream(ctx context.Context, req *pb.WriteStreamRequest) (*pb.WriteStreamResponse, error) {
	return s.streams.Write(ctx, req)
}

// ReadJournal returns a page of the journal of a leased task.
func (s *stepService) ReadJournal(ctx context.Context, req *pb.ReadJournalRequest) (*pb.ReadJournalResponse, error) {
	id, err := message.TaskID("task_id", req.GetTaskId())
	if err != nil {
		return nil, err
	}
	out := &pb.ReadJournalResponse{Journal: &pb.Journal{}}
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		if !permit.From(ctx).Leases(v, id) {
			return &fault.Task{ID: id, Code: task.NotLive}
		}
		if _, token, held := v.LeaseOf(id); !held || token != req.GetToken() {
			return &fault.Task{ID: id, Code: task.StaleToken}
		}
		changes := v.JournalChanges(id, req.GetSince(), req.GetAfter(), message.JournalPage)
		if err := v.JournalValues(id, changes.Entries); err != nil || changes.Total+uint32(len(changes.Iterations)) == 0 {
			return err
		}
		out.Journal = message.WorkerJournal(&changes.JournalPage)
		if v.FeatureLevel() >= task.LevelJournalVersions {
			message.SetJournalVersion(out.GetJournal(), &changes)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// journalWrites are admitted writes of a request, each with its result.
type journalWrites struct {
	writes  []task.JournalWrite
	results []*pb.JournalWriteResult
}

// WriteJournal applies the writes of a worker's tasks. One task's invalid or refused write does not
// affect the others.
func (s *stepService) WriteJournal(ctx context.Context, req *pb.WriteJournalRequest) (*pb.WriteJournalResponse, error) {
	switch n := len(req.GetWrites()); {
	case n == 0:
		return nil, fault.Invalid("writes is required: at least one write")
	case n > message.MaxJournalWrites:
		return nil, fault.OverLimit("writes", n, "elements", message.MaxJournalWrites, fault.SplitRequest)
	}
	out := &pb.WriteJournalResponse{Results: make([]*pb.JournalWriteResult, len(req.GetWrites()))}
	writes := make([]task.JournalWrite, len(req.GetWrites()))
	refusals := make([]error, len(writes))
	level := featureLevel(s.node)
	for i, in := range req.GetWrites() {
		writes[i], refusals[i] = s.limits.JournalWrite(in)
		if refusals[i] == nil {
			refusals[i] = message.LimitWrite(&writes[i], level)
		}
	}
	if err := permit.From(ctx).JournalWrites(ctx, writes, refusals); err != nil {
		return nil, err
	}
	var steps, children journalWrites
	for i := range writes {
		out.Results[i] = &pb.JournalWriteResult{}
		group := &steps
		if writes[i].Child != nil {
			group = &children
		}
		if refusals[i] == nil && (i == 0 || writes[i].ID != writes[i-1].ID) {
			s.workers.RenewAs(ctx, s.workers.HolderOf(task.LeaseRef{ID: writes[i].ID, Token: writes[i].Token}))
		}
		if refusals[i] == nil && writes[i].Kind != task.NoEntry {
			var pause time.Duration
			pause, refusals[i] = s.node.AdmitStep(writes[i].ID)
			out.Results[i].PauseSeconds = pause.Seconds()
		}
		if refusals[i] != nil {
			out.Results[i].Error = fault.Part(refusals[i])
			continue
		}
		group.writes, group.results = append(group.writes, writes[i]), append(group.results, out.Results[i])
	}
	budget := message.MaxReply
	if err := s.apply(ctx, steps, true, &budget); err != nil {
		return nil, err
	}
	// Children are new tasks, which a full member refuses. That must not fail the steps of tasks that
	// are about to free memory.
	var limited error
	if len(children.writes) > 0 {
		limited = access.From(ctx).TakeRate()
	}
	err := limited
	if err == nil {
		err = s.apply(ctx, children, false, &budget)
	}
	if limited != nil || errors.Is(err, raftfsm.ErrNoMemory) || errors.Is(err, raftfsm.ErrNoSpace) {
		for _, r := range children.results {
			r.Error = fault.Part(err)
		}
	} else if err != nil {
		return nil, err
	}
	return out, nil
}

// apply proposes writes and sets their results. budget is the number of bytes of values that the
// response can still hold.
func (s *stepService) apply(ctx context.Context, g journalWrites, urgent bool, budget *int) error {
	var commands []task.Command
	for rest := g.writes; len(rest) > 0; {
		n, size := 1, message.WriteSize(&rest[0])
		for ; n < len(rest); n++ {
			size += message.WriteSize(&rest[n])
			if size > message.PartBytes {
				break
			}
		}
		commands, rest = append(commands, &task.WriteJournal{Writes: rest[:n]}), rest[n:]
	}
	if len(commands) == 0 {
		return nil
	}
	results, err := node.Submit(ctx, s.node, commands, urgent)
	if err != nil {
		return err
	}
	next := 0
	for _, res := range results {
		for i, item := range res.Items {
			w, out := &g.writes[next], g.results[next]
			next++
			refusal := writeRefusal(w, item)
			if refusal == nil {
				refusal = s.setResult(ctx, out, &res, i, budget)
				s.streams.Written(ctx, w, &res.Written[i])
			}
			if refusal != nil {
				out.Error = fault.Part(refusal)
			}
		}
	}
	return nil
}

// setResult converts the result of the i-th write of a command, which was accepted.
func (s *stepService) setResult(ctx context.Context, out *pb.JournalWriteResult, res *task.Result, i int, budget *int) error {
	var notes task.WriteNotes
	if res.Notes != nil {
		notes = res.Notes[i]
	}
	out.Iteration, out.CancelRequested = notes.Iteration, notes.CancelRequested
	if notes.AttemptsLeft != 0 {
		out.AttemptsLeft = new(uint32(notes.AttemptsLeft))
	}
	if res.Written[i].Kind == task.NoEntry {
		return nil
	}
	id := res.Items[i].ID
	if err := s.readValue(ctx, id, res.Written[i:i+1], budget); err != nil {
		return err
	}
	var candidates []*pb.JournalEntry
	for k := range notes.Candidates {
		if err := s.readValue(ctx, id, notes.Candidates[k:k+1], budget); err != nil {
			return err
		}
		candidates = append(candidates, message.ViewEntry(&notes.Candidates[k]))
	}
	out.Entry = message.WorkerEntry(&res.Written[i])
	out.Existing = res.Items[i].Code == task.Existing
	out.Candidates = candidates
	return nil
}

func writeRefusal(w *task.JournalWrite, item task.Item) error {
	switch item.Code {
	case task.OK, task.Existing:
		return nil
	case task.NoSuchBatch, task.BatchClosed:
		return &fault.Batch{ID: w.Child.Batch, Code: item.Code}
	case task.QuotaExceeded:
		return w.Child.Refusal()
	case task.NotLive, task.StaleToken, task.JournalFull, task.JournalChanged:
		return &fault.Task{ID: item.ID, Code: item.Code}
	case task.Invalid:
		if w.Kind == task.EntryRace {
			return fault.Invalid("candidates must be numbers of sleeps, signals and children in the journal, and one must not be cancelled; " +
				"to race the losers of a race again, set keep in that race")
		}
	}
	return item.Code // an error about the child's queue
}

// readValue loads the value of a single entry if it is on disk, and charges its size to the
// response's budget.
func (s *stepService) readValue(ctx context.Context, id task.ID, entry []task.JournalEntry, budget *int) error {
	e := &entry[0]
	if !e.Omitted {
		if int(e.ValueLen) > *budget {
			return fault.Unavailable("overloaded", "the response is too large to include the value of %q: repeat this write", e.Name)
		}
		*budget -= int(e.ValueLen)
	}
	if !e.OnDisk {
		return nil
	}
	if err := s.node.Read(ctx, true, func(v *raftfsm.View) error { return v.JournalValues(id, entry) }); err != nil {
		return fault.Unavailable("resolve_again", "read the value of %q, which may have been removed during the request: %v", e.Name, err)
	}
	return nil
}
