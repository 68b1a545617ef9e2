package rpc

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

type produceStream struct {
	pb.ProducerService_ProduceClient
}

func (m *member) produce(ctx context.Context) produceStream {
	m.t.Helper()
	stream, err := pb.NewProducerServiceClient(m.conn).Produce(ctx)
	if err != nil {
		m.t.Fatal(err)
	}
	s := produceStream{stream}
	if resp, err := s.send(nil); err != nil || resp.GetEnqueue() != nil {
		m.t.Fatalf("empty request: %v, %v", resp, err)
	}
	return s
}

func (s produceStream) send(req *pb.EnqueueRequest) (*pb.ProduceResponse, error) {
	s.Send(&pb.ProduceRequest{Enqueue: req}) // Recv reports the status
	return s.Recv()
}

func oneTask(queue, requestID string) *pb.EnqueueRequest {
	return &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue, Payload: make([]byte, 8<<10)}}, RequestId: requestID}
}

func TestProduceIsEnqueue(t *testing.T) {
	m := start(t)
	s := m.produce(m.ctx())
	first, err := s.send(oneTask("q", "a"))
	if err != nil || first.GetLeader() != "" || first.GetEnqueue().Replayed != nil {
		t.Fatalf("%v, %v", first, err)
	}
	id := first.GetEnqueue().GetResults()[0].GetTaskId()
	if got := m.get(id).GetQueue(); got != "q" {
		t.Errorf("queue %q", got)
	}
	again, err := s.send(oneTask("q", "a"))
	if err != nil || !again.GetEnqueue().GetReplayed() || again.GetEnqueue().GetResults()[0].GetTaskId() != id {
		t.Errorf("retry on the stream: %v, %v", again, err)
	}
	if unary, err := m.tasks.Enqueue(m.ctx(), oneTask("q", "a")); err != nil || unary.GetResults()[0].GetTaskId() != id {
		t.Errorf("unary retry: %v, %v", unary, err)
	}
	if next, err := s.send(oneTask("q", "b")); err != nil || next.GetEnqueue().Replayed != nil {
		t.Errorf("a new request after a replayed one: %v, %v", next, err)
	}
	if held := m.metric("rowlock_api_request_memory_bytes"); held != 0 {
		t.Errorf("an idle stream holds %v bytes", held)
	}

	_, want := m.tasks.Enqueue(m.ctx(), oneTask("not a queue", ""))
	requests, failures := m.metric("api_requests_total"), m.metric("rowlock_api_responses_total")
	if _, got := s.send(oneTask("not a queue", "")); got == nil || got.Error() != want.Error() {
		t.Errorf("got %v, want %v", got, want)
	}
	m.server.grpc.GracefulStop() // waits for the handler
	if r, f := m.metric("api_requests_total")-requests, m.metric("rowlock_api_responses_total")-failures; r != 1 || f != 1 {
		t.Errorf("a failed request counts as %v requests and %v failures", r, f)
	}
}

func TestProduceAuthorizesEachRequest(t *testing.T) {
	group, root := startGuarded(t, 2)
	tokens := pb.NewAccessServiceClient(group[0].conn)
	create := func(name string, rate float64) context.Context {
		grants := []*pb.Grant{{Role: "producer", Queues: []string{"mine"}}}
		made, err := tokens.CreateToken(bearing(group[0].ctx(), root), &pb.CreateTokenRequest{Name: name, Grants: grants, MaxRate: rate})
		if err != nil {
			t.Fatal(err)
		}
		return bearing(group[0].ctx(), made.GetSecret())
	}
	for i, m := range group {
		name, leader := "t"+string(rune('0'+i)), ""
		if i > 0 {
			leader = group[0].server.APIAddr()
			m.until("the leader's address is known", func() bool { return m.node.LeaderAPI() == leader })
		}
		ctx := create(name, 0)
		for ctx, want := range map[context.Context]codes.Code{ctx: codes.PermissionDenied, create(name+"-slow", 0.001): codes.ResourceExhausted} {
			s := m.produce(ctx)
			if resp, err := s.send(oneTask("mine", "")); err != nil || resp.GetLeader() != leader {
				t.Fatalf("member %d: %v, %v", i, resp, err)
			}
			if _, err := s.send(oneTask("theirs", "")); status.Code(err) != want {
				t.Errorf("member %d: %v, want %s", i, err, want)
			}
		}
		s := m.produce(ctx)
		if _, err := tokens.RevokeToken(bearing(m.ctx(), root), &pb.RevokeTokenRequest{Name: name}); err != nil {
			t.Fatal(err)
		}
		if resp, err := s.send(oneTask("mine", "")); !errors.Is(err, io.EOF) && status.Code(err) != codes.Unauthenticated {
			t.Errorf("member %d, after the revocation: %v, %v", i, resp, err)
		}
	}
	stream, _ := pb.NewProducerServiceClient(group[0].conn).Produce(group[0].ctx())
	if _, err := (produceStream{stream}).send(nil); status.Code(err) != codes.Unauthenticated {
		t.Errorf("without a token: %v", err)
	}
}

// A stopping member responds to every request that it has applied, and ends its streams with OK instead of waiting for them.
func TestProduceWhileStopping(t *testing.T) {
	dir := t.TempDir()
	m := startIn(t, dir, func(_ *raftfsm.Config, c *Config) { c.StopTimeout = time.Hour })
	idle, busy := m.produce(m.ctx()), m.produce(m.ctx())
	acknowledged := uint64(0)
	for {
		if _, err := busy.send(oneTask("q", "")); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if acknowledged++; acknowledged == 20 {
			go m.stop()
		}
	}
	if _, err := idle.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the idle stream ended with %v", err)
	}
	m.stop()
	m = startIn(t, dir)
	if resp, err := m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: "q"}); err != nil || resp.GetQueue().GetPending() != acknowledged {
		t.Errorf("%d tasks were acknowledged: %v, %v", acknowledged, resp, err)
	}
}

// BenchmarkEnqueueRequest measures one small request. The allocations include the client's.
func BenchmarkEnqueueRequest(b *testing.B) {
	m := start(b)
	req := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: make([]byte, 200)}}}
	for name, open := range map[string]func() func() bool{
		"unary": func() func() bool {
			return func() bool { _, err := m.tasks.Enqueue(m.life, req); return err == nil }
		},
		"stream": func() func() bool {
			s := m.produce(m.life)
			return func() bool { _, err := s.send(req); return err == nil }
		},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			b.SetParallelism(32)
			b.RunParallel(func(p *testing.PB) {
				for send := open(); p.Next(); {
					if !send() {
						b.Error("a request failed")
					}
				}
			})
		})
	}
}
