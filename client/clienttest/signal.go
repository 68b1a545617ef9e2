package clienttest

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// RequireSignal returns the JSON payload of a signal that was sent to a task, and fails the test if
// there is none.
func RequireSignal[T any](tb TB, m *Memory, taskID, name string) (payload T) {
	tb.Helper()
	steps, err := m.sent(tb.Context(), taskID)
	i := slices.IndexFunc(steps, func(s client.Step) bool { return s.Name == name })
	switch {
	case err != nil:
		tb.Fatalf("clienttest: task %s: %v", taskID, err)
	case i < 0:
		tb.Fatalf("signal %q was not sent to task %s", name, taskID)
	case len(steps[i].Value) > 0:
		if err := steps[i].Decode(&payload); err != nil {
			tb.Fatalf("clienttest: the payload of signal %q: %v", name, err)
		}
	}
	return payload
}

// Messages returns the JSON payloads that were sent to one of a task's mailboxes, in order.
func Messages[T any](tb TB, m *Memory, taskID, mailbox string) (payloads []T) {
	tb.Helper()
	steps, err := m.sent(tb.Context(), taskID)
	if err != nil {
		tb.Fatalf("clienttest: task %s: %v", taskID, err)
	}
	for _, s := range steps {
		if s.Name != mailbox {
			continue
		}
		var payload T
		if err := s.Decode(&payload); err != nil && len(s.Value) > 0 {
			tb.Fatalf("clienttest: the payload of a message in %q: %v", mailbox, err)
		}
		payloads = append(payloads, payload)
	}
	return payloads
}

// sent returns the signals and messages of a task with all payloads, which Client.Steps may omit
// once the task has finished.
func (m *Memory) sent(ctx context.Context, taskID string) ([]client.Step, error) {
	steps, err := m.client.Steps(ctx, taskID)
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	for i := range steps {
		if k := m.store.find(taskID); steps[i].ValueOmitted && k != nil {
			steps[i] = client.StepOf(k.task.GetJournal().GetEntries()[i])
		}
	}
	return steps, err
}

// stepService keeps the signals and messages that are sent to tasks.
type stepService struct {
	rowlockv1.UnimplementedStepServiceServer
	store *store
}

func (s stepService) SignalTask(_ context.Context, req *rowlockv1.SignalTaskRequest) (*rowlockv1.SignalTaskResponse, error) {
	return once(s.store, req.GetRequestId(), []*rowlockv1.NewTask{req.GetStart()}, func() (*rowlockv1.SignalTaskResponse, error) {
		k, started, err := s.store.recipient(req)
		if err != nil {
			return nil, err
		}
		resp, err := k.deliver(req)
		if err == nil && started {
			resp.Started = &started
		}
		return resp, err
	})
}

// recipient returns the task that a signal is for, and whether it had to be started. The caller
// holds mu.
func (s *store) recipient(req *rowlockv1.SignalTaskRequest) (k *storedTask, started bool, err error) {
	k = s.find(req.GetTaskId())
	if req.GetTaskId() == "" {
		k = s.holder(&rowlockv1.NewTask{Queue: req.GetQueue(), UniqueKey: req.GetUniqueKey()})
	}
	switch {
	case k != nil && !k.ended() && req.GetStart() != nil && k.task.GetKind() != req.GetStart().GetKind():
		return nil, false, errorOf(k.taken())
	case k != nil:
		return k, false, nil
	case req.GetStart() == nil:
		return nil, false, notFound("task", req.GetTaskId()+req.GetUniqueKey())
	}
	start := proto.CloneOf(req.GetStart())
	start.Queue = req.GetQueue()
	start.UniqueKey = req.GetUniqueKey()
	result := s.enqueue(start)
	if result.GetError() != nil {
		return nil, false, errorOf(result)
	}
	return s.find(result.GetTaskId()), true, nil
}

// maxMessages is the servers' limit of unreceived messages per task.
const maxMessages = 1_000

// deliver adds a signal or message to the task's journal, unless it is a duplicate.
func (k *storedTask) deliver(req *rowlockv1.SignalTaskRequest) (*rowlockv1.SignalTaskResponse, error) {
	resp := &rowlockv1.SignalTaskResponse{TaskId: k.task.GetId()}
	entries := k.task.GetJournal().GetEntries()
	named := func(e *rowlockv1.JournalEntry) bool { return e.GetName() == req.GetName() }
	same := func(e *rowlockv1.JournalEntry) bool { return named(e) && bytes.Equal(e.GetValue(), req.GetPayload()) }
	id := req.GetMessageId()
	kind := rowlockv1.JournalEntry_message
	finished := k.task.GetState() == rowlockv1.Task_cancelled
	resp.Duplicate = (id == "" && slices.ContainsFunc(entries, named)) || slices.Contains(k.messageIDs, id)
	if id == "" && !resp.GetDuplicate() {
		kind = rowlockv1.JournalEntry_signal
	}
	switch {
	case finished && (id != "" || !resp.GetDuplicate()):
		return nil, withReason(codes.FailedPrecondition, "signal_too_late", "the task has finished", "")
	case resp.GetDuplicate() && (finished || id != "" || slices.ContainsFunc(entries, same)):
		return resp, nil
	case len(entries) >= maxMessages && kind == rowlockv1.JournalEntry_message:
		return nil, withReason(codes.ResourceExhausted, "mailbox_full", "the mailbox is full", "")
	case resp.GetDuplicate():
		resp.Queued = new(true)
	case id != "":
		k.messageIDs = append(k.messageIDs, id)
	}
	number := uint32(len(entries) + 1)
	now := timestamppb.Now()
	k.task.Unreceived = number
	k.task.Journal = &rowlockv1.Journal{Total: number, Entries: append(entries, &rowlockv1.JournalEntry{
		Number: number, Kind: kind, Name: req.GetName(), State: rowlockv1.JournalEntry_done,
		Value: req.GetPayload(), ValueBytes: uint32(len(req.GetPayload())), StartedAt: now, FinishedAt: now,
	})}
	return resp, nil
}

// maxFinishedValue is the size of the largest value that the history keeps in a journal.
const maxFinishedValue = 256

func (s stepService) ListSteps(_ context.Context, req *rowlockv1.ListStepsRequest) (*rowlockv1.ListStepsResponse, error) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	k := s.store.find(req.GetTaskId())
	if k == nil {
		return nil, notFound("task", req.GetTaskId())
	}
	journal := proto.CloneOf(k.task.GetJournal())
	finished := k.task.GetState() == rowlockv1.Task_completed || k.task.GetState() == rowlockv1.Task_cancelled
	for _, e := range journal.GetEntries() {
		if size := len(e.GetValue()); (req.GetOmitValues() && size > 0) || (finished && size > maxFinishedValue) {
			e.Value = nil
			e.ValueOmitted = true
		}
	}
	return &rowlockv1.ListStepsResponse{Journal: journal}, nil
}
