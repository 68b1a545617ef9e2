package client_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// levelServer reports a feature level, and accepts every enqueue.
type levelServer struct {
	rowlockv1.UnimplementedClusterServiceServer
	rowlockv1.UnimplementedTaskServiceServer

	supported uint32
	level     atomic.Uint32
	checks    atomic.Int32
	writes    atomic.Int32

	read chan struct{} // if not nil, GetStatus waits for GetTask to close it
}

func (s *levelServer) GetStatus(ctx context.Context, _ *rowlockv1.GetStatusRequest) (*rowlockv1.GetStatusResponse, error) {
	s.checks.Add(1)
	if s.read != nil {
		select {
		case <-s.read:
		case <-ctx.Done():
		}
	}
	return &rowlockv1.GetStatusResponse{FeatureLevel: s.level.Load(), SupportedLevel: s.supported}, nil
}

func (s *levelServer) GetTask(context.Context, *rowlockv1.GetTaskRequest) (*rowlockv1.GetTaskResponse, error) {
	if s.read != nil {
		close(s.read)
	}
	return &rowlockv1.GetTaskResponse{Task: &rowlockv1.Task{Id: "1"}}, nil
}

func (s *levelServer) Enqueue(context.Context, *rowlockv1.EnqueueRequest) (*rowlockv1.EnqueueResponse, error) {
	s.writes.Add(1)
	return &rowlockv1.EnqueueResponse{Results: []*rowlockv1.EnqueueResult{{TaskId: "1"}}}, nil
}

// start serves at a level until the test ends, and returns a client.
func (s *levelServer) start(t *testing.T, level uint32) *client.Client {
	t.Helper()
	s.level.Store(level)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rowlockv1.RegisterClusterServiceServer(server, s)
	rowlockv1.RegisterTaskServiceServer(server, s)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return newClient(t, client.Config{Addrs: []string{listener.Addr().String()}, OneShot: true})
}

func advisesUpgrade(err error) bool {
	return errors.Is(err, client.ErrState) && strings.Contains(err.Error(), "upgrade all servers")
}

func TestClusterBelowMinLevelGetsNoWrite(t *testing.T) {
	const minimum = protocol.MinLevel
	for name, c := range map[string]struct {
		level, supported uint32
		refused          bool
	}{
		"previous release":                  {minimum, minimum, false},
		"too old":                           {minimum - 1, minimum - 1, true},
		"too old, and starting":             {0, minimum - 1, true},
		"previous release, held":            {minimum - 1, minimum, true},
		"previous release, starting":        {1, minimum, false},
		"this release, opening an old disk": {5, minimum + 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			server := &levelServer{supported: c.supported}
			_, err := server.start(t, c.level).Enqueue(t.Context(), client.Raw("mail", nil))
			if advisesUpgrade(err) != c.refused || (server.writes.Load() == 0) != c.refused {
				t.Errorf("got %v and %d writes, want a refusal: %t", err, server.writes.Load(), c.refused)
			}
		})
	}
}

func TestLevelIsCheckedUntilItSuffices(t *testing.T) {
	server := &levelServer{supported: protocol.MinLevel}
	c := server.start(t, protocol.MinLevel-1)
	if _, err := c.Get(t.Context(), "1"); !advisesUpgrade(err) {
		t.Errorf("a read got %v, want the advice to upgrade", err)
	}
	if _, err := c.Status(t.Context()); err != nil {
		t.Errorf("an operator cannot see the cluster: %v", err)
	}

	server.level.Store(protocol.MinLevel)
	server.checks.Store(0)
	for range 3 {
		if _, err := c.Enqueue(t.Context(), client.Raw("mail", nil)); err != nil {
			t.Fatal(err)
		}
	}
	if n := server.checks.Load(); n != 1 {
		t.Errorf("got %d checks, want 1", n)
	}
	if err := c.RequireFeatureLevel(t.Context(), protocol.MinLevel+1, "an option"); !advisesUpgrade(err) {
		t.Errorf("the next level got %v, want the advice to upgrade", err)
	}
}

func TestReadDoesNotWaitForTheLevelToBeSent(t *testing.T) {
	server := &levelServer{supported: protocol.MinLevel, read: make(chan struct{})}
	if _, err := server.start(t, protocol.MinLevel).Get(t.Context(), "1"); err != nil {
		t.Error(err)
	}
}
