package clienttest

import (
	"context"
	"encoding/json"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// RequireSignal returns the JSON payload of a signal that was sent to a task, and fails the test if there is none.
func RequireSignal[T any](tb TB, m *Memory, taskID, name string) (payload T) {
	tb.Helper()
	steps, err := m.client.Steps(tb.Context(), taskID)
	i := slices.IndexFunc(steps, func(s client.Step) bool { return s.Name == name })
	switch {
	case err != nil:
		tb.Fatalf("clienttest: task %s: %v", taskID, err)
	case i < 0:
		tb.Fatalf("signal %q was not sent to task %s", name, taskID)
	case len(steps[i].Value) > 0:
		if err := json.Unmarshal(steps[i].Value, &payload); err != nil {
			tb.Fatalf("clienttest: the payload of signal %q: %v", name, err)
		}
	}
	return payload
}

// stepService keeps the signals that are sent to tasks.
type stepService struct {
	rowlockv1.UnimplementedStepServiceServer
	store *store
}

func (s stepService) SignalTask(_ context.Context, req *rowlockv1.SignalTaskRequest) (*rowlockv1.SignalTaskResponse, error) {
	return once(s.store, req.GetRequestId(), func() (*rowlockv1.SignalTaskResponse, error) {
		k := s.store.find(req.GetTaskId())
		if req.GetTaskId() == "" {
			k = s.store.holder(&rowlockv1.NewTask{Queue: req.GetQueue(), UniqueKey: req.GetUniqueKey()})
		}
		if k == nil {
			return nil, notFound("task", req.GetTaskId()+req.GetUniqueKey())
		}
		entries := k.task.GetJournal().GetEntries()
		if slices.ContainsFunc(entries, func(e *rowlockv1.JournalEntry) bool { return e.GetName() == req.GetName() }) {
			return &rowlockv1.SignalTaskResponse{TaskId: k.task.GetId(), Duplicate: true}, nil
		}
		if k.task.GetState() == rowlockv1.Task_cancelled {
			late, err := status.New(codes.FailedPrecondition, "the task has finished").
				WithDetails(&errdetails.ErrorInfo{Domain: "rowlock", Reason: "signal_too_late"})
			if err != nil {
				return nil, err
			}
			return nil, late.Err()
		}
		number, now := uint32(len(entries)+1), timestamppb.Now()
		k.task.Journal = &rowlockv1.Journal{Total: number, Entries: append(entries, &rowlockv1.JournalEntry{
			Number: number, Kind: rowlockv1.JournalEntry_signal, Name: req.GetName(), State: rowlockv1.JournalEntry_done,
			Value: req.GetPayload(), ValueBytes: uint32(len(req.GetPayload())), StartedAt: now, FinishedAt: now,
		})}
		return &rowlockv1.SignalTaskResponse{TaskId: k.task.GetId()}, nil
	})
}

func (s stepService) ListSteps(_ context.Context, req *rowlockv1.ListStepsRequest) (*rowlockv1.ListStepsResponse, error) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	k := s.store.find(req.GetTaskId())
	if k == nil {
		return nil, notFound("task", req.GetTaskId())
	}
	return &rowlockv1.ListStepsResponse{Journal: proto.CloneOf(k.task.GetJournal())}, nil
}
