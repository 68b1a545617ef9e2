package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fakeWatch is a member that sends events with the positions 1 to 9, and can break the stream at one of them.
type fakeWatch struct {
	rowlockv1.UnimplementedWatchServiceServer
	addr string

	mu     sync.Mutex // guards what follows
	from   []string   // the starting position of each stream
	knows  int        // the earliest position from which it can resume
	breaks int        // the position at which the stream breaks; 0 means never
	waits  []error    // the results of successive WaitTask calls; nil means not done yet
}

func startFakeWatch(t *testing.T) *fakeWatch {
	t.Helper()
	f := &fakeWatch{}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f.addr = listener.Addr().String()
	s := grpc.NewServer()
	rowlockv1.RegisterWatchServiceServer(s, f)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(listener)
	}()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	return f
}

func (f *fakeWatch) Watch(req *rowlockv1.WatchRequest, stream rowlockv1.WatchService_WatchServer) error {
	f.mu.Lock()
	f.from = append(f.from, req.GetAfter())
	knows, breaks := f.knows, f.breaks
	f.mu.Unlock()
	at, _ := strconv.Atoi(req.GetAfter())
	if at < knows {
		return refusal(codes.OutOfRange, "position_lost")
	}
	if err := stream.Send(&rowlockv1.WatchResponse{Position: strconv.Itoa(at)}); err != nil {
		return err
	}
	for at++; at < 10; at++ {
		if at == breaks {
			return refusal(codes.Unavailable, "stopping")
		}
		// The response has the same position as its only event.
		e := &rowlockv1.Event{Position: strconv.Itoa(at), TaskId: "t", ToState: rowlockv1.Task_pending, Type: rowlockv1.Event_state}
		if err := stream.Send(&rowlockv1.WatchResponse{Events: []*rowlockv1.Event{e}, Position: e.GetPosition()}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return stream.Context().Err()
}

func (f *fakeWatch) WaitTask(context.Context, *rowlockv1.WaitTaskRequest) (*rowlockv1.WaitTaskResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.waits) == 0 {
		return &rowlockv1.WaitTaskResponse{Done: true, Task: &rowlockv1.Task{Id: "t", State: rowlockv1.Task_completed, Result: []byte("42")}}, nil
	}
	err := f.waits[0]
	f.waits = f.waits[1:]
	return &rowlockv1.WaitTaskResponse{Task: &rowlockv1.Task{Id: "t", State: rowlockv1.Task_running}}, err
}

// watchUntil collects the positions of events up to the last one.
func watchUntil(ctx context.Context, c *client.Client, q client.WatchQuery, last string) (got []string, err error) {
	for e, err := range c.Watch(ctx, q) {
		if err != nil {
			return got, err
		}
		if got = append(got, e.Position); e.Position == last {
			break
		}
	}
	return got, nil
}

// TestWatchResumesAcrossMembers checks that no event is missed or repeated when streams break.
func TestWatchResumesAcrossMembers(t *testing.T) {
	a, b := startFakeWatch(t), startFakeWatch(t)
	a.breaks, b.breaks = 4, 7
	c := newClient(t, client.Config{Addrs: []string{a.addr, b.addr}})
	var told []string
	go func() { // repair a before the third stream reaches it
		for {
			b.mu.Lock()
			n := len(b.from)
			b.mu.Unlock()
			if n > 0 {
				a.mu.Lock()
				a.breaks = 0
				a.mu.Unlock()
				return
			}
			select {
			case <-t.Context().Done():
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	got, err := watchUntil(t.Context(), c, client.WatchQuery{After: "0", OnPosition: func(p string) { told = append(told, p) }}, "9")
	if err != nil || !slices.Equal(got, []string{"1", "2", "3", "4", "5", "6", "7", "8", "9"}) {
		t.Errorf("%v, %v", got, err)
	}
	if !slices.Equal(a.from, []string{"0", "6"}) || !slices.Equal(b.from, []string{"3"}) {
		t.Errorf("streams began at %v and %v", a.from, b.from)
	}
	if len(told) == 0 || told[0] != "0" {
		t.Errorf("positions %v", told)
	}
}

// TestWatchTriesOtherMembersForLostPosition checks that Watch fails with ErrPositionLost only if no member retains the position.
func TestWatchTriesOtherMembersForLostPosition(t *testing.T) {
	a, b := startFakeWatch(t), startFakeWatch(t)
	a.knows = 3
	c := newClient(t, client.Config{Addrs: []string{a.addr, b.addr}})
	if got, err := watchUntil(t.Context(), c, client.WatchQuery{After: "1"}, "3"); err != nil || fmt.Sprint(got) != "[2 3]" {
		t.Errorf("%v, %v", got, err)
	}
	b.mu.Lock()
	b.knows = 5
	b.mu.Unlock()
	_, err := watchUntil(t.Context(), c, client.WatchQuery{After: "1"}, "3")
	if !errors.Is(err, client.ErrPositionLost) || errors.Is(err, client.ErrInvalid) {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, err := range c.Watch(ctx, client.WatchQuery{After: "5"}) {
		if err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
		cancel()
	}
}

// TestWaitSurvivesTimeoutsAndFailover checks that Wait continues after a request times out or its server stops leading.
func TestWaitSurvivesTimeoutsAndFailover(t *testing.T) {
	f := startFakeWatch(t)
	f.waits = []error{nil, refusal(codes.Unavailable, "not_leader"), nil}
	c := newClient(t, client.Config{Addrs: []string{f.addr}})
	if got, err := client.Result[int](t.Context(), c, "t"); err != nil || got != 42 {
		t.Errorf("%v, %v", got, err)
	}
	f.waits = []error{refusal(codes.NotFound, "not_found")}
	if _, err := c.Wait(t.Context(), "t"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("%v", err)
	}
}

func TestWatchValidatesALongListOfIDs(t *testing.T) {
	c, err := client.New(client.Config{Addrs: []string{startFakeWatch(t).addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ids := append(slices.Repeat([]string{"oooooooooooia"}, 1200), "all")
	_, err = watchUntil(t.Context(), c, client.WatchQuery{IDs: ids}, "1")
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "IDs[1200]") {
		t.Errorf("got %v, want ErrInvalid for the last ID", err)
	}
}
