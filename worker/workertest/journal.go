package workertest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// Limits of the servers.
const (
	maxEntries  = 20_000
	maxChildren = 10_000
	maxBytes    = 64 << 20
)

// Journal is the journal of one task, with a simulated clock. Pass it to several runs with UseJournal to test retries and deploys. It is
// safe for concurrent use, so signals can also be sent during a run. The zero value is empty.
type Journal struct {
	mu       sync.Mutex // guards what follows
	start    time.Time
	elapsed  time.Duration
	entries  []*pb.JournalEntry
	last     uint32 // the highest entry number so far
	furthest uint32 // the number at which the handler last reached a new entry or saved a checkpoint
	events   []event
	children []*spawn
	lostTo   map[uint32]uint32 // by the number of a cancelled entry: the step that recorded the winner
	// The entries that had ended when the current attempt started, and when the last attempt that made progress started.
	seen, handled map[uint32]bool
}

// event is something that happens when the clock reaches at. apply is called with mu held.
type event struct {
	at    time.Duration
	apply func()
}

type spawn struct {
	entry   *pb.JournalEntry
	task    *pb.NewTask
	journal Journal
	started bool
}

// Signal sends a signal now, with a payload as for client.Client.Signal. It reports whether the task already had the signal, and returns
// client.ErrSignalTooLate if its wait has timed out or was cancelled.
func (j *Journal) Signal(name string, payload any) (duplicate bool, err error) {
	value, err := encodeSignal(payload)
	if err != nil {
		return false, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.signal(name, value)
}

func encodeSignal(payload any) ([]byte, error) {
	if raw, ok := payload.([]byte); ok || payload == nil {
		return slices.Clone(raw), nil
	}
	return json.Marshal(payload)
}

// Steps returns the entries.
func (j *Journal) Steps() (steps []client.Step) {
	for _, e := range j.page().GetEntries() {
		steps = append(steps, client.StepOf(e))
	}
	return steps
}

// stepsAfter returns the entries as the servers show them after an outcome. The sleeps and waits of a completed task end with it.
func (j *Journal) stepsAfter(outcome worker.Outcome) []client.Step {
	steps := j.Steps()
	for i, s := range steps {
		if outcome.Kind == worker.Completed && s.State == pb.JournalEntry_pending.String() && s.ChildID == "" {
			steps[i].State = pb.JournalEntry_cancelled.String()
		}
	}
	return steps
}

// Elapsed returns how much time has been skipped.
func (j *Journal) Elapsed() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.elapsed
}

func (j *Journal) page() *pb.Journal {
	j.mu.Lock()
	defer j.mu.Unlock()
	return proto.CloneOf(&pb.Journal{Entries: j.entries, Total: uint32(len(j.entries))})
}

// lease starts an attempt, and returns its journal.
func (j *Journal) lease() *pb.Journal {
	page := j.page()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.seen = map[uint32]bool{}
	for _, e := range page.GetEntries() {
		j.seen[e.Number] = e.State != pb.JournalEntry_pending
	}
	return page
}

// schedule adds an event, d after the current time.
func (j *Journal) schedule(d time.Duration, apply func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.events = append(j.events, event{j.elapsed + d, apply})
}

// skip advances the clock to the next event until the task can continue, and reports whether it can.
func (j *Journal) skip(s *pb.Suspension) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	var awaited []*pb.JournalEntry
	for _, e := range j.entries {
		if slices.Contains(s.GetEntries(), e.GetNumber()) {
			awaited = append(awaited, e)
		}
	}
	slices.SortStableFunc(j.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	for {
		for len(j.events) > 0 && j.events[0].at <= j.elapsed {
			j.events[0].apply()
			j.events = j.events[1:]
		}
		awaited = slices.DeleteFunc(awaited, func(e *pb.JournalEntry) bool { return e.GetState() != pb.JournalEntry_pending })
		if len(awaited) == 0 || s.GetFirst() && len(awaited) < len(s.GetEntries()) {
			return true
		}
		if len(j.events) == 0 {
			return false
		}
		j.elapsed = j.events[0].at
	}
}

// The caller of the following methods holds mu.

func (j *Journal) time(elapsed time.Duration) *timestamppb.Timestamp {
	if j.start.IsZero() {
		j.start = time.Now()
	}
	return timestamppb.New(j.start.Add(elapsed))
}

func (j *Journal) find(kind pb.JournalEntry_Kind, name string) *pb.JournalEntry {
	if i := slices.IndexFunc(j.entries, func(e *pb.JournalEntry) bool { return e.Kind == kind && e.Name == name }); i >= 0 {
		return j.entries[i]
	}
	return nil
}

func (j *Journal) add(kind pb.JournalEntry_Kind, name string) *pb.JournalEntry {
	j.last++
	e := &pb.JournalEntry{Number: j.last, Kind: kind, Name: name, State: pb.JournalEntry_pending, StartedAt: j.time(j.elapsed)}
	j.entries = append(j.entries, e)
	return e
}

// finish gives a pending entry its final state.
func (j *Journal) finish(e *pb.JournalEntry, state pb.JournalEntry_State, value []byte, message string) {
	if e.State == pb.JournalEntry_pending {
		e.State, e.Value, e.ValueBytes, e.Error, e.FinishedAt = state, value, uint32(len(value)), message, j.time(j.elapsed)
	}
}

func (j *Journal) signal(name string, value []byte) (duplicate bool, err error) {
	e := j.find(pb.JournalEntry_signal, name)
	switch {
	case e == nil:
		e = j.add(pb.JournalEntry_signal, name)
	case e.State == pb.JournalEntry_done:
		return true, nil
	case e.State != pb.JournalEntry_pending:
		return false, client.ErrSignalTooLate
	}
	j.finish(e, pb.JournalEntry_done, value, "")
	return false, nil
}

// admits reports whether a write's entry fits within the limits, given the entries that remain.
func (j *Journal) admits(w *pb.JournalWrite, replaced *pb.JournalEntry) bool {
	entries, children, size := 0, 0, len(w.Value)+len(w.Error)
	for _, e := range j.entries {
		if e == replaced || slices.Contains(w.Forget, e.Number) {
			continue
		}
		if entries, size = entries+1, size+len(e.Value)+len(e.Error); e.Kind == pb.JournalEntry_child {
			children++
		}
	}
	return entries < maxEntries && size <= maxBytes && (w.Child == nil || children < maxChildren)
}

func (j *Journal) forgetAndCancel(w *pb.JournalWrite, replaced *pb.JournalEntry) {
	j.entries = slices.DeleteFunc(j.entries, func(e *pb.JournalEntry) bool {
		if e.State == pb.JournalEntry_pending && slices.Contains(w.Cancel, e.Number) {
			j.finish(e, pb.JournalEntry_cancelled, nil, "")
			if j.lostTo == nil {
				j.lostTo = map[uint32]uint32{}
			}
			j.lostTo[e.Number] = j.last + 1
		}
		return e == replaced || slices.Contains(w.Forget, e.Number)
	})
}

func (j *Journal) write(w *pb.JournalWrite) *pb.JournalWriteResult {
	old := j.find(w.Kind, w.Name)
	exists := old != nil && !slices.Contains(w.Forget, old.Number) && (w.Kind != pb.JournalEntry_checkpoint || w.Revision <= old.Revision)
	if exists || w.Kind == pb.JournalEntry_kind_unspecified {
		j.forgetAndCancel(w, nil)
		if exists && old.Position == 0 {
			j.last++
			old.Position, j.furthest = j.last, j.last
		}
		return &pb.JournalWriteResult{Entry: proto.CloneOf(old), Existing: exists}
	}
	if !j.admits(w, old) {
		return &pb.JournalWriteResult{Error: &pb.Status{
			Code: int32(codes.FailedPrecondition), Reason: "journal_full",
			Message: fmt.Sprintf("the journal is full (limit %d entries, %d children and %d MiB)", maxEntries, maxChildren, maxBytes>>20),
		}}
	}
	j.forgetAndCancel(w, old)
	j.handled = j.seen
	e := j.add(w.Kind, w.Name)
	if e.Position = cmp.Or(old.GetPosition(), e.Number); old == nil || w.Kind == pb.JournalEntry_checkpoint {
		j.furthest = e.Number
	}
	d := time.Duration(w.Seconds * float64(time.Second))
	switch {
	case w.Error != "":
		j.finish(e, pb.JournalEntry_failed, nil, w.Error)
	case w.Child != nil:
		e.ChildId = fmt.Sprintf("%s.%d", w.TaskId, e.Number)
		j.children = append(j.children, &spawn{entry: e, task: w.Child})
	case w.Kind == pb.JournalEntry_signal && d == 0:
	case w.Kind == pb.JournalEntry_signal:
		j.expire(e, d, pb.JournalEntry_timed_out)
	case w.Kind == pb.JournalEntry_sleep && d > 0:
		j.expire(e, d, pb.JournalEntry_done)
	default:
		e.Revision = w.Revision
		j.finish(e, pb.JournalEntry_done, w.Value, "")
	}
	return &pb.JournalWriteResult{Entry: proto.CloneOf(e)}
}

func (j *Journal) expire(e *pb.JournalEntry, d time.Duration, state pb.JournalEntry_State) {
	e.Deadline = j.time(j.elapsed + d)
	j.events = append(j.events, event{j.elapsed + d, func() { j.finish(e, state, nil, "") }})
}

// store is a Journal as the handler uses it. Its leases have all entries with their values.
type store struct{ *Journal }

func (s store) Write(_ context.Context, writes []*pb.JournalWrite) (results []*pb.JournalWriteResult, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range writes {
		results = append(results, s.write(w))
	}
	return results, nil
}

func (store) Read(context.Context, *pb.ReadJournalRequest) (*pb.Journal, error) {
	return nil, errors.ErrUnsupported
}

func (store) Result(context.Context, string) ([]byte, error) { return nil, errors.ErrUnsupported }
