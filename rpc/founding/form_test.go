package founding

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// testServer is a server without state.
type testServer struct {
	Former
	self raftfsm.Forming

	mu      sync.Mutex // guards promise
	promise string
}

func newTestServer(host *memnet.Host, name string, expect int) *testServer {
	s := &testServer{Former: Former{Expect: expect, Logger: slog.New(slog.DiscardHandler), Network: host}}
	s.APIAddr, s.HTTPAddr = host.Addr(7300), host.Addr(7302)
	s.self = raftfsm.Forming{
		NodeID: name, Self: raftfsm.Founder{ServerID: name + "~1", Address: name + ":7301"}, SupportedLevel: task.SupportedLevel,
		Promise: func(clusterID string) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.promise != "" && s.promise != clusterID {
				return identity.ErrOtherNode
			}
			s.promise = clusterID
			return nil
		},
	}
	return s
}

func (s *testServer) promised() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.promise
}

// TestExactlyOneServerBootstraps checks that exactly one of three servers bootstraps the cluster, with all three as members.
func TestExactlyOneServerBootstraps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(0)
		var all []*testServer
		var join []string
		for i := range 3 {
			s := newTestServer(network.Host(), fmt.Sprintf("n%d", 3-i), 3)
			all = append(all, s)
			join = append(join, s.APIAddr)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		founded := make(chan raftfsm.Founding, len(all))
		var wg sync.WaitGroup
		for _, s := range all {
			s.Join = join
			wg.Go(func() {
				f, err := s.Form(ctx, s.self)
				if err == nil && f.Bootstrap {
					if s.self.NodeID != "n1" {
						t.Errorf("%s bootstrapped the cluster, want n1", s.self.NodeID)
					}
					founded <- f
					return
				}
				if !errors.Is(err, context.Canceled) { // the others wait for the new cluster to start
					t.Errorf("%s: %+v %v", s.self.NodeID, f, err)
				}
			})
		}
		select {
		case f := <-founded:
			if len(f.Founders) != 2 || f.ClusterID == "" {
				t.Errorf("got %+v, want a cluster ID and 2 other servers", f)
			}
			for _, s := range all {
				if got := s.promised(); got != f.ClusterID {
					t.Errorf("%s is promised to %q", s.self.NodeID, got)
				}
			}
		case <-ctx.Done():
			t.Error("no server bootstrapped the cluster")
		}
		cancel()
		wg.Wait()
	})
}

// TestNoBootstrapWithServerOfOtherCluster checks that a server that has promised to join another cluster is not used, and that the
// remaining server does not bootstrap alone.
func TestNoBootstrapWithServerOfOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(0)
		a, b := newTestServer(network.Host(), "n1", 2), newTestServer(network.Host(), "n2", 2)
		a.Join = []string{a.APIAddr, b.APIAddr}
		b.Join = []string{b.APIAddr} // b does not see a, so it does not bootstrap
		b.promise, b.self.ClusterID = "another", "another"
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for _, s := range []*testServer{a, b} {
			wg.Go(func() {
				if f, err := s.Form(ctx, s.self); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s: %+v %v", s.self.NodeID, f, err)
				}
			})
		}
		wg.Wait()
		if b.promise != "another" {
			t.Errorf("it broke its promise for %q", b.promise)
		}
	})
}

// TestDuplicateNodeIDsAreRejected checks that two servers with the same node ID do not bootstrap a cluster.
func TestDuplicateNodeIDsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(0)
		a, b := newTestServer(network.Host(), "n1", 2), newTestServer(network.Host(), "n1", 2)
		b.self.Self.ServerID = "n1~2"
		a.Join = []string{a.APIAddr, b.APIAddr}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = b.Form(ctx, b.self) })
		_, err := a.Form(ctx, a.self)
		cancel()
		wg.Wait()
		if err == nil || !strings.Contains(err.Error(), `two servers are named "n1"`) {
			t.Errorf("got %v", err)
		}
	})
}

func TestNoClusterIsFormedWithAnOldServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(0)
		s, old := newTestServer(network.Host(), "n1", 2), newTestServer(network.Host(), "n2", 2)
		old.self.SupportedLevel = task.MinLevel - 1
		s.Join = []string{s.APIAddr, old.APIAddr}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = old.Form(ctx, old.self) })
		_, err := s.Form(ctx, s.self)
		cancel()
		wg.Wait()
		if err == nil || !strings.Contains(err.Error(), "first run "+task.MinLevelRelease) || s.promised() != "" {
			t.Errorf("got %v and the promise %q, want advice and no promise", err, s.promised())
		}
	})
}

// TestFormingServerIsUnavailable checks that a server without a cluster returns Unavailable for every kind of method. Clients would treat
// any other error as final.
func TestFormingServerIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(memnet.New(0).Host(), "n1", 3)
		_, stop, err := s.serve(&pendingServer{self: s.self})
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
		calls := map[string]func(context.Context, *grpc.ClientConn) error{
			"of a service that it lacks": func(ctx context.Context, c *grpc.ClientConn) error {
				_, err := pb.NewTaskServiceClient(c).GetTask(ctx, &pb.GetTaskRequest{Id: "0000000000001"})
				return err
			},
			"of one that it has in part": func(ctx context.Context, c *grpc.ClientConn) error {
				_, err := pb.NewClusterServiceClient(c).ListMembers(ctx, &pb.ListMembersRequest{})
				return err
			},
			"with a stream": func(ctx context.Context, c *grpc.ClientConn) error {
				stream, err := pb.NewWatchServiceClient(c).Watch(ctx, &pb.WatchRequest{})
				if err != nil {
					return err
				}
				_, err = stream.Recv()
				return err
			},
		}
		for name, call := range calls {
			err := s.callAt(t.Context(), s.APIAddr, func(c *grpc.ClientConn) error { return call(t.Context(), c) })
			if got := status.Convert(err); got.Code() != codes.Unavailable || fault.Reason(got) != "forming" {
				t.Errorf("a method %s: got %v", name, err)
			}
		}
	})
}
