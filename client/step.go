package client

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Step is an entry of a task's journal. Its kind and name identify it. See package worker/steps.
type Step struct {
	// Number increases in the order in which entries were written.
	Number int `json:"number"`
	// Position increases in the order in which the handler reached the entries. It is 0 for a signal that it has not waited for.
	Position int `json:"position,omitempty"`
	// Kind is step, checkpoint, sleep, signal or child.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// State is pending, done, failed, timed_out or cancelled.
	State string `json:"state"`
	// Value is the step's result, the checkpoint, the signal's payload or the child's result.
	Value      []byte `json:"value,omitempty"`
	ValueBytes int    `json:"value_bytes,omitempty"` // as stored
	// ValueOmitted reports that the entry has a value that is not included. A finished task keeps only its small values.
	ValueOmitted bool      `json:"value_omitted,omitempty"`
	Error        string    `json:"error,omitempty"`
	StartedAt    time.Time `json:"started_at,omitzero"`
	FinishedAt   time.Time `json:"finished_at,omitzero"`
	Deadline     time.Time `json:"deadline,omitzero"` // when the sleep ends or the wait times out
	ChildID      string    `json:"child_id,omitempty"`
	Revision     uint64    `json:"revision,omitempty"` // how often the checkpoint was saved with a new value
	Awaited      bool      `json:"awaited,omitempty"`  // the task is suspended and waits for this entry
	// ValueErr is set if Value could not be decoded. The value is then returned as stored.
	ValueErr error `json:"-"`
}

// Decode unmarshals the JSON value into value.
func (s Step) Decode(value any) error {
	if s.ValueErr != nil {
		return fmt.Errorf("the value can't be decoded: %w", s.ValueErr)
	}
	return json.Unmarshal(s.Value, value)
}

// StepOf converts a journal entry of the API, without decoding its value.
func StepOf(e *rowlockv1.JournalEntry) Step {
	return Step{
		Number: int(e.GetNumber()), Kind: e.GetKind().String(), Name: e.GetName(), State: e.GetState().String(),
		Value: e.GetValue(), ValueBytes: int(e.GetValueBytes()), ValueOmitted: e.GetValueOmitted(), Error: e.GetError(),
		StartedAt: at(e.GetStartedAt()), FinishedAt: at(e.GetFinishedAt()), Deadline: at(e.GetDeadline()),
		ChildID: e.GetChildId(), Revision: e.GetRevision(), Awaited: e.GetAwaited(), Position: int(e.GetPosition()),
	}
}

func (s Step) proto() *rowlockv1.JournalEntry {
	return &rowlockv1.JournalEntry{
		Number: bounded(s.Number), Kind: rowlockv1.JournalEntry_Kind(rowlockv1.JournalEntry_Kind_value[s.Kind]), Name: s.Name,
		State: rowlockv1.JournalEntry_State(rowlockv1.JournalEntry_State_value[s.State]),
		Value: s.Value, ValueBytes: bounded(s.ValueBytes), ValueOmitted: s.ValueOmitted, Error: s.Error,
		StartedAt: stampOf(s.StartedAt), FinishedAt: stampOf(s.FinishedAt), Deadline: stampOf(s.Deadline),
		ChildId: s.ChildID, Revision: s.Revision, Awaited: s.Awaited, Position: bounded(s.Position),
	}
}

// journal returns the task's journal for an import, or nil if it has none.
func (t *TaskInfo) journal() *rowlockv1.Journal {
	if t.StepCount == 0 && len(t.Steps) == 0 {
		return nil
	}
	j := &rowlockv1.Journal{Total: bounded(max(t.StepCount, len(t.Steps))), More: len(t.Steps) < t.StepCount}
	for _, s := range t.Steps {
		j.Entries = append(j.Entries, s.proto())
	}
	return j
}

// EntrySubject returns the codec subject for the value of a journal entry. Apart from a child's result, it has no task ID: the sender of a
// signal may not know the ID, and retries and imports can copy a journal to a new one.
func EntrySubject(e *rowlockv1.JournalEntry) string {
	if e.GetKind() == rowlockv1.JournalEntry_child {
		return ResultSubject(e.GetChildId())
	}
	return e.GetKind().String() + ":" + e.GetName()
}

// steps converts a page of a journal and decodes its values.
func (c *Client) steps(ctx context.Context, page *rowlockv1.Journal) (steps []Step) {
	for _, e := range page.GetEntries() {
		s := StepOf(e)
		if !isAsStored(ctx) {
			s.Value, s.ValueErr = decodeData(ctx, c.config.Codec, EntrySubject(e), s.Value)
		}
		steps = append(steps, s)
	}
	return steps
}

// Steps returns the whole journal of a live or finished task, or ErrNotFound. OmitPayload omits the values.
func (c *Client) Steps(ctx context.Context, id string, options ...ReadOption) ([]Step, error) {
	var read rowlockv1.GetTaskRequest
	for _, o := range options {
		o(&read)
	}
	req := &rowlockv1.ListStepsRequest{TaskId: id, Stale: read.GetStale(), OmitValues: read.GetOmitPayload()}
	var all []Step
	for {
		resp, err := c.journals.ListSteps(ctx, req)
		if err != nil {
			return nil, err
		}
		page := c.steps(ctx, resp.GetJournal())
		all = append(all, page...)
		if !resp.GetJournal().GetMore() || len(page) == 0 {
			return all, nil
		}
		req.After = bounded(page[len(page)-1].Number)
	}
}

// SignalReceipt is the result of sending a signal.
type SignalReceipt struct {
	TaskID string `json:"task_id"`
	// Duplicate reports that the task already had a signal of this name, which it keeps.
	Duplicate bool `json:"duplicate"`
}

// Signal sends a named signal to a task, which keeps it even if it is not waiting yet. A []byte payload is sent unchanged, nil is an empty
// payload, and any other value is sent as JSON. The error is ErrSignalTooLate if the wait has timed out or the task has finished.
func (c *Client) Signal(ctx context.Context, id, name string, payload any) (SignalReceipt, error) {
	return c.signal(ctx, &rowlockv1.SignalTaskRequest{TaskId: id, Name: name}, payload)
}

// SignalByKey is like Signal, for the task that holds a unique key in a queue.
func (c *Client) SignalByKey(ctx context.Context, queue, uniqueKey, name string, payload any) (SignalReceipt, error) {
	return c.signal(ctx, &rowlockv1.SignalTaskRequest{Queue: queue, UniqueKey: uniqueKey, Name: name}, payload)
}

func (c *Client) signal(ctx context.Context, req *rowlockv1.SignalTaskRequest, payload any) (_ SignalReceipt, err error) {
	switch p := payload.(type) {
	case nil:
	case []byte:
		req.Payload = p
	default:
		if req.Payload, err = json.Marshal(p); err != nil {
			return SignalReceipt{}, fmt.Errorf("%w: payload of signal %q: %w", ErrInvalid, req.GetName(), err)
		}
	}
	req.RequestId = requestID(ctx)
	resp, err := c.journals.SignalTask(ctx, req)
	return SignalReceipt{TaskID: resp.GetTaskId(), Duplicate: resp.GetDuplicate()}, err
}

// RetryFromStep removes the named entry and those that the handler reached later, and retries the task. It keeps received signals other
// than the named one, and cancels removed children. It returns the ID of the task that will run, which is new if the task had finished.
// A running task is refused with ErrState.
func (c *Client) RetryFromStep(ctx context.Context, id, name string) (string, error) {
	resp, err := c.journals.RetryFromStep(ctx, &rowlockv1.RetryFromStepRequest{TaskId: id, Name: name, RequestId: requestID(ctx)})
	return resp.GetTaskId(), err
}

// Child returns the API's form of a task that is spawned as a child. queue applies if neither the arguments nor the options name one.
// Config.Codec and Config.Middleware are not applied.
func (t NewTask) Child(queue string) (*rowlockv1.NewTask, error) {
	if t.Args == nil {
		return nil, refuse("a task without Args")
	}
	child := &rowlockv1.NewTask{}
	if err := buildIn(queue, child, t.Args, t.Options); err != nil {
		return nil, err
	}
	return child, inOptions(checkText(child))
}
