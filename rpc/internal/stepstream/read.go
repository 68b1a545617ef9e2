package stepstream

import (
	"context"
	"math"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/watch"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// pageBytes limits the text of a response, which has at least one chunk.
const pageBytes = 32 << 10

// reader is one request.
type reader struct {
	*Service
	id     task.ID
	step   string
	at     position // after events
	stream *stream  // nil if the table is full
	events []*pb.StreamEvent
}

// Read returns the events after a position, and waits if there are none.
func (s *Service) Read(ctx context.Context, req *pb.ReadStreamRequest) (*pb.ReadStreamResponse, error) {
	r := &reader{Service: s, step: req.GetStep()}
	wait, err := watch.WaitDuration(req.GetWaitSeconds())
	if err != nil {
		return nil, err
	}
	if r.id, err = checkStep(req.GetTaskId(), r.step); err != nil {
		return nil, err
	}
	if r.at, err = parsePosition(req.GetAfter()); err != nil {
		return nil, err
	}
	// The first read is linearizable. Later ones follow changes that this member has applied, so
	// they can be stale reads.
	state, err := r.state(ctx, false)
	if err != nil {
		return nil, err
	}
	first := req.GetAfter() == "" // it does not wait, so that the reader's iteration survives a change of leader
	if first {
		r.at.iteration = state.iteration
	}
	r.stream = s.table.open(access.From(ctx).Team(), r.id, name{r.step, r.at.iteration})
	if r.stream != nil {
		defer s.table.close(r.stream)
	}
	if err = r.advance(state); err == nil && len(r.events) == 0 && !first {
		err = s.watch.Await(ctx, r.id, wait, r.check)
	}
	if err != nil {
		return nil, err
	}
	return &pb.ReadStreamResponse{Events: r.events, Position: r.at.String(), TaskId: r.id.String()}, nil
}

// check looks for events. If there are none, it returns a channel that is closed when there may be.
func (r *reader) check(ctx context.Context) (<-chan struct{}, error) {
	if r.stream == nil {
		return nil, fault.ErrWaiters
	}
	changed := r.table.changes(r.stream)
	state, err := r.state(ctx, true)
	if err == nil {
		err = r.advance(state)
	}
	if err != nil || len(r.events) > 0 {
		return nil, err
	}
	return changed, nil
}

// stepState is what the replicated state says about a step.
type stepState struct {
	task      task.State
	token     uint64 // of the current lease, or 0
	iteration uint32
	entry     task.JournalEntry // zero if there is none
	backoff   bool              // the failed step has attempts left
}

// state authorizes the request and reads the step's state.
func (r *reader) state(ctx context.Context, stale bool) (*stepState, error) {
	s := &stepState{}
	return s, r.node.Read(ctx, stale, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Task(v, r.id); err != nil {
			return err
		}
		if page, live := v.Journal(r.id, math.MaxUint32, 0); live {
			s.task = v.LiveState(r.id)
			s.iteration = iterationOf(&page, r.step)
			return r.liveState(v, s)
		}
		t, ok, err := v.Task(r.id)
		if err == nil && !ok {
			err = &fault.Task{ID: r.id, Code: task.NotLive}
		}
		if err != nil {
			return err
		}
		page := t.ReadJournal(0, math.MaxInt)
		s.task = t.State
		s.iteration = iterationOf(&page, r.step)
		for i := range page.Entries {
			e := &page.Entries[i]
			s.backoff = s.backoff || e.BackoffOf(r.step)
			if e.Kind == task.EntryStep && e.Name == r.step {
				s.entry = *e
			}
		}
		return nil
	})
}

// liveState adds the lease and the entry of a live task to s.
func (r *reader) liveState(v *raftfsm.View, s *stepState) error {
	if _, token, held := v.LeaseOf(r.id); held {
		s.token = token
	}
	e, _ := v.NamedEntry(r.id, task.EntryStep, r.step)
	if e.State == task.EntryFailed {
		sleep, _ := v.NamedEntry(r.id, task.EntrySleep, task.BackoffName(r.step))
		s.backoff = sleep.BackoffOf(r.step)
	}
	found := []task.JournalEntry{e}
	err := v.JournalValues(r.id, found)
	s.entry = found[0]
	return err
}

// advance adds the events that follow the reader's position. It reads the table after the state, so
// it finds a result that the journal has already dropped.
func (r *reader) advance(s *stepState) error {
	var has contents
	if r.stream != nil {
		has = r.table.contents(r.stream)
	}
	result, err := r.result(s, has.result)
	if result != nil {
		r.add(&pb.StreamEvent{Type: pb.StreamEvent_result, Entry: result})
	}
	if result != nil || err != nil {
		return err
	}
	running := has.run.token == s.token && has.chunks > 0
	if r.at.chunks > 0 && (r.at.run.token != s.token || (running && has.run.number > r.at.run.number)) {
		r.at = position{iteration: r.at.iteration}
		r.add(&pb.StreamEvent{Type: pb.StreamEvent_restart})
	}
	if !running || (r.at.chunks > 0 && r.at.run != has.run) || r.at.chunks >= has.chunks {
		return nil
	}
	chunks, err := r.chunks(has)
	for _, c := range chunks {
		r.at.run = has.run
		r.at.chunks++
		r.add(&pb.StreamEvent{Type: pb.StreamEvent_text, Data: c})
	}
	return err
}

func (r *reader) add(e *pb.StreamEvent) {
	e.Position = r.at.String()
	r.events = append(r.events, e)
}

// result returns the step's result, or an error if there will be none, or neither. kept is the
// result in the table, or nil.
func (r *reader) result(s *stepState, kept *pb.JournalEntry) (*pb.JournalEntry, error) {
	e := &s.entry
	ended := s.task.Finished() || s.task == task.DeadLetter
	forgotten := s.iteration != r.at.iteration
	switch exists := e.Kind == task.EntryStep; {
	case kept != nil && (forgotten || (e.Omitted && e.Number == kept.GetNumber())):
		return kept, nil
	case forgotten:
		return nil, r.noResult("step_forgotten", "a checkpoint has forgotten the steps with its prefix; "+
			"if the step is still to come, read again without a position")
	case exists && e.State == task.EntryDone && e.Omitted:
		return nil, r.noResult("value_omitted", "the value was removed when the task finished; "+
			"to keep up to 1 MiB of each task's values, use 'rowlock queue set --keep-step-values'")
	case exists && e.State == task.EntryDone:
		return message.ViewEntry(e), nil
	case exists && e.State == task.EntryCancelled:
		return nil, r.noResult("step_cancelled", "the task's cancellation has interrupted it")
	case exists && !s.backoff && (ended || (!e.Reopened && (!e.Provisional || e.ByOperator))):
		return nil, r.noResult("step_failed", "it has failed: "+message.ViewEntry(e).GetError())
	case ended:
		return nil, r.noResult("task_ended", "the task has ended as "+s.task.String())
	}
	return nil, nil
}

func (r *reader) noResult(reason, why string) error {
	return fault.New(codes.FailedPrecondition, reason, "step %q of task %s has no result: %s", r.step, r.id, why)
}

// chunks returns the next chunks of a run. It stops before a chunk that the store has lost, so that
// the text never has a gap.
func (r *reader) chunks(has contents) (chunks [][]byte, err error) {
	if behind := int(has.chunks - r.at.chunks); behind <= len(has.tail) {
		return has.tail[len(has.tail)-behind:], nil
	}
	records, err := r.keeper.ReadStream(raftfsm.OutputQuery{
		Task: uint64(r.id), Token: has.run.token, Attempt: has.run.number, Sequence: r.at.chunks, Bytes: pageBytes,
	})
	for i, record := range records {
		if record.Token != has.run.token || record.Sequence != r.at.chunks+uint32(i)+1 {
			break
		}
		chunks = append(chunks, record.Data)
	}
	return chunks, err
}
