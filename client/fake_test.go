package client_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fakeServer simulates network faults. Like a real server, it applies each request once. Hooks can drop a request or its response.
type fakeServer struct {
	rowlockv1.UnimplementedTaskServiceServer
	addr string

	// before is called before a request is applied, and after is called before its response is sent. An error replaces the response.
	before, after func(*rowlockv1.EnqueueRequest) error

	mu        sync.Mutex // guards what follows
	producers uint64
	answers   map[string]*rowlockv1.EnqueueResponse
	kinds     map[string]int // the number of tasks of each kind
	calls     []*rowlockv1.EnqueueRequest
}

func startFake(t *testing.T) *fakeServer {
	t.Helper()
	return startFakeAt(t, "127.0.0.1:0")
}

func startFakeAt(t *testing.T, addr string) *fakeServer {
	t.Helper()
	return startFakeOn(t, func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }, addr)
}

func startFakeOn(t *testing.T, listen func(addr string) (net.Listener, error), addr string, options ...grpc.ServerOption) *fakeServer {
	t.Helper()
	f := &fakeServer{answers: make(map[string]*rowlockv1.EnqueueResponse), kinds: make(map[string]int)}
	listener, err := listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	f.addr = listener.Addr().String()
	s := grpc.NewServer(options...)
	rowlockv1.RegisterTaskServiceServer(s, f)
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

func (f *fakeServer) OpenProducer(context.Context, *rowlockv1.OpenProducerRequest) (*rowlockv1.OpenProducerResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.producers++
	return &rowlockv1.OpenProducerResponse{ProducerId: f.producers, IdleTtlSeconds: 60}, nil
}

func (f *fakeServer) Enqueue(_ context.Context, req *rowlockv1.EnqueueRequest) (*rowlockv1.EnqueueResponse, error) {
	if f.before != nil {
		if err := f.before(req); err != nil {
			return nil, err
		}
	}
	resp := f.execute(req)
	if f.after != nil {
		if err := f.after(req); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func (f *fakeServer) execute(req *rowlockv1.EnqueueRequest) *rowlockv1.EnqueueResponse {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, req)
	key := fmt.Sprint(req.GetProducerId(), req.GetSequence(), req.GetRequestId())
	if resp, ok := f.answers[key]; ok {
		return resp
	}
	resp := &rowlockv1.EnqueueResponse{}
	for _, t := range req.GetTasks() {
		f.kinds[t.GetKind()]++
		resp.Results = append(resp.Results, &rowlockv1.EnqueueResult{TaskId: fmt.Sprintf("id-of-%s", t.GetKind())})
	}
	f.answers[key] = resp
	return resp
}

// count returns the number of tasks of a kind.
func (f *fakeServer) count(kind string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.kinds[kind]
}

// requests returns the requests that passed the before hook, including retries.
func (f *fakeServer) requests() []*rowlockv1.EnqueueRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]*rowlockv1.EnqueueRequest(nil), f.calls...)
}

// refusal returns a status error with a reason, as the servers send it.
func refusal(code codes.Code, reason string, metadata ...string) error {
	info := &errdetails.ErrorInfo{Reason: reason, Domain: "rowlock", Metadata: map[string]string{}}
	for i := 0; i < len(metadata); i += 2 {
		info.Metadata[metadata[i]] = metadata[i+1]
	}
	s, err := status.New(code, reason).WithDetails(info)
	if err != nil {
		panic(err)
	}
	return s.Err()
}

// newClient returns a client with long timeouts, so that a stalled test machine does not cause failures.
func newClient(t *testing.T, config client.Config) *client.Client {
	t.Helper()
	config.AttemptTimeout = cmp.Or(config.AttemptTimeout, time.Minute)
	config.DialOptions = append(config.DialOptions, grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}, MinConnectTimeout: time.Minute,
	}))
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return c
}

// receive returns the next value from a channel. It fails the test after a minute.
func receive[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatalf("received no %T within a minute", v)
	}
	return v
}
