package rpc

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/enqueuewire"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

var errDeclined, errClosing = errors.New("declined"), errors.New("closing")

// wireClient is the client's end of an enqueue connection.
type wireClient struct {
	net.Conn
	in     *bufio.Reader
	leader string // the leader address sent with the last response
}

func (m *member) dialEnqueue(token string) (*wireClient, error) {
	conn := m.Dial(m.Server.APIAddr())
	conn.SetDeadline(time.Now().Add(4 * rpctest.Timeout))
	c := &wireClient{Conn: conn, in: bufio.NewReader(conn)}
	io.WriteString(c, enqueuewire.Hello)
	if _, accepted, err := enqueuewire.Match(c.in, enqueuewire.Accept); !accepted {
		conn.Close()
		return nil, errors.Join(errDeclined, err)
	}
	if token != "" {
		token = "Bearer " + token
	}
	_, err := c.exchange(enqueuewire.AppendText(nil, enqueuewire.Open, token))
	return c, err
}

func (m *member) enqueueConn(token string) *wireClient {
	m.T.Helper()
	c, err := m.dialEnqueue(token)
	m.Check(err)
	return c
}

func (c *wireClient) send(req *pb.EnqueueRequest) (*pb.EnqueueResponse, error) {
	frame, _ := enqueuewire.AppendMessage(nil, enqueuewire.Request, req)
	return c.exchange(frame)
}

func (c *wireClient) exchange(frame []byte) (*pb.EnqueueResponse, error) {
	c.Write(frame) // the read reports the cause of a failure
	for c.leader = ""; ; {
		kind, body, err := enqueuewire.ReadFrame(c.in, 1<<20)
		resp, failure := &pb.EnqueueResponse{}, &statuspb.Status{}
		switch {
		case err != nil || kind == enqueuewire.Ready:
			return nil, err
		case kind == enqueuewire.Leader:
			c.leader = string(body)
		case kind == enqueuewire.Closing:
			return nil, errClosing
		case kind == enqueuewire.Status && proto.Unmarshal(body, failure) == nil:
			return nil, status.ErrorProto(failure)
		case kind == enqueuewire.Response:
			return resp, proto.Unmarshal(body, resp)
		default:
			return nil, fmt.Errorf("unexpected frame of kind %d", kind)
		}
	}
}

func oneTask(queue, requestID string) *pb.EnqueueRequest {
	return &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue, Payload: make([]byte, 8<<10)}}, RequestId: requestID}
}

func TestEnqueueConnMatchesUnaryEnqueue(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.enqueueConn("")
		first, err := s.send(oneTask("q", "a"))
		if err != nil || s.leader != "" || first.Replayed != nil {
			t.Fatalf("got %v, error %v", first, err)
		}
		id := first.GetResults()[0].GetTaskId()
		if got := m.Get(id).GetQueue(); got != "q" {
			t.Errorf("queue %q", got)
		}
		again, err := s.send(oneTask("q", "a"))
		if err != nil || !again.GetReplayed() || again.GetResults()[0].GetTaskId() != id {
			t.Errorf("retry on the connection: %v, %v", again, err)
		}
		if unary, err := m.Tasks.Enqueue(m.Ctx(), oneTask("q", "a")); err != nil || unary.GetResults()[0].GetTaskId() != id {
			t.Errorf("unary retry: %v, %v", unary, err)
		}
		if next, err := s.send(oneTask("q", "b")); err != nil || next.Replayed != nil {
			t.Errorf("a new request after a replayed one: %v, %v", next, err)
		}
		if held := m.Metric("rowlock_api_request_memory_bytes"); held != 0 {
			t.Errorf("an idle connection holds %v bytes, want 0", held)
		}

		_, want := m.Tasks.Enqueue(m.Ctx(), oneTask("not a queue", ""))
		requests, failures := m.Metric("api_requests_total"), m.Metric("rowlock_api_responses_total")
		if _, got := s.send(oneTask("not a queue", "")); got == nil || got.Error() != want.Error() {
			t.Errorf("got %v, want %v", got, want)
		}
		if r, f := m.Metric("api_requests_total")-requests, m.Metric("rowlock_api_responses_total")-failures; r != 1 || f != 1 {
			t.Errorf("a failed request counts as %v requests and %v failures", r, f)
		}
		if _, err := s.send(oneTask("q", "c")); err != nil {
			t.Errorf("after a failed request: %v", err)
		}
	})
}

func TestEnqueueConnBadFrames(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.enqueueConn("")
		for _, body := range []string{"", "\x0a\x7f", "\x0a\x03\x0a\x01\xff"} {
			if _, err := s.exchange(enqueuewire.AppendText(nil, enqueuewire.Request, body)); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%q: %v, want InvalidArgument", body, err)
			}
		}
		if _, err := s.send(oneTask("q", "")); err != nil {
			t.Errorf("after malformed requests: %v", err)
		}
		for _, frame := range []string{"\x03\x7f\xff\xff\xff", "\x01\x00\x00\x00\x00", "GET / HTTP/1.1\r\n\r\n"} {
			if _, err := m.enqueueConn("").exchange([]byte(frame)); !errors.Is(err, errClosing) {
				t.Errorf("%q: %v", frame, err)
			}
		}
		// A request that ends early is not applied, even if the part that arrived can be decoded.
		two := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q"}, {Queue: "q"}}}
		frame, _ := enqueuewire.AppendMessage(nil, enqueuewire.Request, two)
		s.Write(frame[:len(frame)-proto.Size(two)/2])
		s.Close()
		m.Until("the connections are closed", func() bool { return m.Metric("rowlock_api_enqueue_connections") == 0 })
		if n, held := m.Enqueued("q"), m.Metric("rowlock_api_request_memory_bytes"); n != 1 || held != 0 {
			t.Errorf("%d tasks exist, and %v bytes are held", n, held)
		}
	})
}

// Enqueue connections are optional, so they must leave connections for other clients.
func TestEnqueueConnLimit(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, rpctest.WithAPI(func(c *Config) {
			c.concurrency = defaultConcurrencyLimits()
			c.concurrency.conns = 4
		}))
		first := m.enqueueConn("")
		if _, err := m.dialEnqueue(""); !errors.Is(err, errDeclined) {
			t.Errorf("a second connection: %v", err)
		}
		m.Enqueue(&pb.NewTask{Queue: "q"})
		first.Close()
		m.Until("only gRPC is connected", func() bool { return m.server.apiConns.open.Load() == 1 && m.server.enqueues.Count() == 0 })
		m.enqueueConn("")
	})
}

func TestEnqueueConnAuthorizesEachRequest(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2)
		tokens := pb.NewAccessServiceClient(group[0].Conn)
		create := func(name string, rate float64) string {
			grants := []*pb.Grant{{Role: "producer", Queues: []string{"mine"}}}
			made, err := tokens.CreateToken(rpctest.WithToken(group[0].Ctx(), root), &pb.CreateTokenRequest{Name: name, Grants: grants, MaxRate: rate})
			if err != nil {
				t.Fatal(err)
			}
			return made.GetSecret()
		}
		for i, m := range group {
			name, leader := "t"+string(rune('0'+i)), ""
			if i > 0 {
				leader = group[0].Server.APIAddr()
				m.Until("the leader's address is known", func() bool { return m.Node.LeaderAPI() == leader })
			}
			token := create(name, 0)
			for token, want := range map[string]codes.Code{token: codes.PermissionDenied, create(name+"-slow", 0.001): codes.ResourceExhausted} {
				s := m.enqueueConn(token)
				if resp, err := s.send(oneTask("mine", "")); err != nil || s.leader != leader {
					t.Fatalf("member %d: %v, %v", i, resp, err)
				}
				if _, err := s.send(oneTask("theirs", "")); status.Code(err) != want {
					t.Errorf("member %d: %v, want %s", i, err, want)
				}
			}
			s := m.enqueueConn(token)
			if _, err := tokens.RevokeToken(rpctest.WithToken(m.Ctx(), root), &pb.RevokeTokenRequest{Name: name}); err != nil {
				t.Fatal(err)
			}
			if resp, err := s.send(oneTask("mine", "")); status.Code(err) != codes.Unauthenticated {
				t.Errorf("member %d, after the revocation: %v, %v, want Unauthenticated", i, resp, err)
			}
			if _, err := s.exchange(nil); !errors.Is(err, errClosing) {
				t.Errorf("member %d kept the connection of a revoked token: %v", i, err)
			}
		}
		for _, token := range []string{"", "wrong"} {
			if _, err := group[0].dialEnqueue(token); status.Code(err) != codes.Unauthenticated {
				t.Errorf("with the token %q: %v, want Unauthenticated", token, err)
			}
		}
	})
}

// A stopping member responds to every request that it has applied, and ends its enqueue connections instead of waiting for them.
func TestEnqueueConnWhileStopping(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := startIn(t, dir, rpctest.WithAPI(func(c *Config) { c.StopTimeout = time.Hour }))
		idle, busy := m.enqueueConn(""), m.enqueueConn("")
		acknowledged := uint64(0)
		for {
			if _, err := busy.send(oneTask("q", "")); errors.Is(err, errClosing) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			if acknowledged++; acknowledged == 20 {
				go m.Stop()
			}
		}
		if _, err := idle.exchange(nil); !errors.Is(err, errClosing) {
			t.Errorf("the idle connection ended with %v", err)
		}
		m.Stop()
		m = startIn(t, dir)
		if resp, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"}); err != nil || resp.GetQueue().GetPending() != acknowledged {
			t.Errorf("%d tasks were acknowledged: %v, %v", acknowledged, resp, err)
		}
	})
}

// A client that stops in the middle of its handshake or of a request does not keep a member from stopping.
func TestEnqueueConnStalledClient(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, rpctest.WithAPI(func(c *Config) { c.StopTimeout = time.Hour }))
		m.enqueueConn("").Write(enqueuewire.AppendText(nil, enqueuewire.Request, "abc")[:6])
		io.WriteString(m.Dial(m.Server.APIAddr()), enqueuewire.Hello)
		m.Until("both are connected", func() bool { return m.server.enqueues.Count() == 2 })
		go m.Stop()
		m.Until("both are closed", func() bool { return m.server.enqueues.Count() == 0 })
	})
}

// BenchmarkEnqueueRequest measures one small request. The allocations include the client's.
func BenchmarkEnqueueRequest(b *testing.B) {
	m := start(b, rpctest.OverTCP)
	req := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: make([]byte, 200)}}}
	for name, open := range map[string]func() func() bool{
		"unary": func() func() bool {
			return func() bool { _, err := m.Tasks.Enqueue(m.Life, req); return err == nil }
		},
		"connection": func() func() bool {
			s := m.enqueueConn("")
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
