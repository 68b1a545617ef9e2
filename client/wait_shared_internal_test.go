package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// endingAt is a service whose only task ends at a given time.
type endingAt struct {
	rowlockv1.WatchServiceClient
	end   time.Time
	polls atomic.Int32
}

func (e *endingAt) PollTasks(context.Context, *rowlockv1.PollTasksRequest, ...grpc.CallOption) (*rowlockv1.PollTasksResponse, error) {
	e.polls.Add(1)
	status := &rowlockv1.TaskWaitStatus{State: rowlockv1.Task_pending}
	if time.Now().After(e.end) {
		status.Response = &rowlockv1.WaitTaskResponse{Done: true}
	}
	return &rowlockv1.PollTasksResponse{Statuses: []*rowlockv1.TaskWaitStatus{status}}, nil
}

// TestSharedWaitsBackOff also checks that the pauses do not make a wait miss an end before its deadline.
func TestSharedWaitsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for end := time.Minute; end < time.Minute+2*time.Second; end += 300 * time.Millisecond {
			service := &endingAt{end: time.Now().Add(end)}
			p := &pool{ctx: t.Context()}
			ctx, cancel := context.WithTimeout(t.Context(), end+300*time.Millisecond)
			resp, err := newWaits(p, nil, service).share(ctx, caller{}, &rowlockv1.TaskWait{}, 0)
			cancel()
			p.background.Wait()
			if polls := service.polls.Load(); !resp.GetDone() || polls < 30 || polls > 50 {
				t.Errorf("an end after %v: got %v (%v) after %d polls, want it after 30 to 50", end, resp, err, polls)
			}
		}
	})
}
