package journal

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxDuration is the longest sleep or timeout that the servers accept.
const maxDuration = 100 * 365 * 24 * time.Hour

// Handle is a sleep, signal or child. Its state does not change during an attempt: if it is pending, waiting for it suspends the task,
// and the servers resume the task at once if it has become ready in the meantime.
type Handle = *pb.JournalEntry

func pending(h Handle) bool { return h.GetState() == pb.JournalEntry_pending }

// Start returns the handle of a sleep, or of a signal with a timeout, and creates its entry if necessary.
func Start(ctx context.Context, kind pb.JournalEntry_Kind, name string, d time.Duration) (Handle, error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return nil, err
	}
	j := s.journal
	defer j.leave()
	e, err := j.claim(key{kind, name})
	// A signal that arrived early is written too, which records where the handler reached it.
	if err != nil || e != nil && (kind != pb.JournalEntry_signal || e.GetPosition() != 0) {
		return e, err
	}
	switch {
	case kind == pb.JournalEntry_sleep:
		d = max(d, 0)
	case d != 0: // a timeout that has passed, or that would be rounded to 0, must not become unlimited
		d = max(d, time.Millisecond)
	}
	results, err := j.write(&pb.JournalWrite{Kind: kind, Name: name, Seconds: min(d, maxDuration).Seconds()})
	if err != nil {
		return nil, err
	}
	return cmp.Or(e, results[0].GetEntry()), nil
}

// Child is a task to spawn.
type Child struct {
	Name string
	Task client.NewTask
}

// Spawn returns the handles of children, and enqueues each child that has no journal entry yet. If it fails, all the names can be used
// again.
func Spawn(ctx context.Context, children []Child) ([]Handle, error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return nil, err
	}
	j := s.journal
	defer j.leave()
	handles := make([]Handle, len(children))
	var writes []*pb.JournalWrite
	var places []int
	for i, c := range children {
		if handles[i], err = j.claim(key{pb.JournalEntry_child, c.Name}); err != nil {
			return nil, err
		}
		if handles[i] == nil {
			w, err := j.childWrite(c)
			if err != nil {
				return nil, err
			}
			writes, places = append(writes, w), append(places, i)
		}
	}
	results, err := j.send(writes)
	if err != nil {
		return nil, j.fail(j.explain("spawning children", err))
	}
	for i, r := range results {
		if err := refusalOf(r); err != nil {
			return nil, j.childRefused(children, fmt.Sprintf("spawning child %q", writes[i].GetName()), err)
		}
		handles[places[i]] = r.GetEntry()
	}
	return handles, nil
}

// childRefused leaves a refusal such as a full queue to the handler, which may try again.
func (j *Journal) childRefused(children []Child, action string, refusal error) error {
	err := j.explain(action, refusal)
	if IsPermanent(err) || j.ctx.Err() != nil || errors.Is(refusal, client.ErrUnavailable) {
		return j.fail(err)
	}
	for _, c := range children {
		j.release(key{pb.JournalEntry_child, c.Name})
	}
	return err
}

func (j *Journal) childWrite(c Child) (*pb.JournalWrite, error) {
	k := key{pb.JournalEntry_child, c.Name}
	task, err := c.Task.Child(j.attempt.Task.GetQueue())
	if err != nil {
		return nil, j.fail(permanentf("%s: %w", k, err))
	}
	task.TraceContext = cmp.Or(task.GetTraceContext(), *j.attempt.TraceContext)
	task.Payload, err = j.encode(k, client.PayloadSubject(task.GetKind()), task.GetPayload())
	return &pb.JournalWrite{Kind: k.kind, Name: k.name, Child: task}, err
}

// All returns the values of handles, or suspends until all are ready. Its error is the first failure in list order.
func All(ctx context.Context, handles ...Handle) ([][]byte, error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return nil, err
	}
	defer s.journal.leave()
	if numbers := pendingNumbers(handles); len(numbers) > 0 {
		return nil, s.suspend(wait{numbers: numbers})
	}
	values := make([][]byte, len(handles))
	for i, h := range handles {
		if values[i], err = s.journal.result(h); err != nil {
			return nil, err
		}
	}
	return values, nil
}

func pendingNumbers(handles []Handle) (numbers []uint32) {
	for _, h := range handles {
		if pending(h) {
			numbers = append(numbers, h.GetNumber())
		}
	}
	return numbers
}

// result returns the value or error of a handle that is ready.
func (j *Journal) result(h Handle) ([]byte, error) {
	switch state := h.GetState(); {
	case state == pb.JournalEntry_done:
		return j.value(h)
	case h.GetKind() == pb.JournalEntry_child:
		return nil, &permanentError{&ChildFailedError{Name: h.GetName(), ID: h.GetChildId(), Message: cmp.Or(h.GetError(), state.String())}}
	case state == pb.JournalEntry_timed_out:
		return nil, permanentf("waiting for %s: %w", keyOf(h), ErrSignalTimeout)
	}
	return nil, permanentf("%s: %w", keyOf(h), ErrLoser)
}

// winner is the value of the step that First records. All SDKs use this form.
type winner struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// First returns the index of the handle that became ready first, or suspends until one is. It records the decision as a step, and
// cancels the pending handles in the same write unless keep is set.
func First(ctx context.Context, name string, handles []Handle, keep bool) (int, error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return 0, err
	}
	j := s.journal
	defer j.leave()
	k := key{pb.JournalEntry_step, name}
	e, err := j.claim(k)
	switch {
	case err != nil:
		return 0, err
	case len(handles) == 0:
		return 0, j.fail(permanentf("first %q has no handles", name))
	case e != nil:
		return j.recordedWinner(e, handles)
	}
	best := -1
	for i, h := range handles {
		if !pending(h) && (best < 0 || h.GetFinishedAt().AsTime().Before(handles[best].GetFinishedAt().AsTime())) {
			best = i
		}
	}
	if best < 0 {
		return 0, s.suspend(wait{numbers: pendingNumbers(handles), first: true})
	}
	value, _ := json.Marshal(winner{handles[best].GetKind().String(), handles[best].GetName()}) // two strings always encode
	w, err := j.valueWrite(k, value)
	if err != nil {
		return 0, err
	}
	if !keep {
		w.Cancel = pendingNumbers(handles)
	}
	_, err = j.write(w)
	return best, err
}

func (j *Journal) recordedWinner(e *pb.JournalEntry, handles []Handle) (int, error) {
	value, err := j.value(e)
	if err != nil {
		return 0, err
	}
	var w winner
	_ = json.Unmarshal(value, &w) // another value matches no handle
	i := slices.IndexFunc(handles, func(h Handle) bool { return h.GetKind().String() == w.Kind && h.GetName() == w.Name })
	if i < 0 {
		return 0, j.fail(permanentf("first %q recorded %.300s, which is not among its handles: retry the task from that step",
			e.GetName(), value))
	}
	return i, nil
}
