package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func withRequestMemory(size int64) rpctest.Option {
	return rpctest.WithAPI(func(c *Config) { c.RequestMemory = size })
}

// TestAuthenticationPrecedesDecoding sends no message over gRPC, so a server that read first would never respond.
func TestAuthenticationPrecedesDecoding(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, _ := startGuarded(t, 2)
		unknown, _ := access.NewToken()
		for _, m := range group {
			for name := range methodsOf(t, m.server.grpc) {
				if !strings.HasPrefix(name, "/rowlock.v1.") {
					continue
				}
				for _, ctx := range []context.Context{m.Ctx(), rpctest.WithToken(m.Ctx(), unknown)} {
					stream, err := m.Conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name)
					if err == nil {
						err = stream.RecvMsg(&pb.Task{})
					}
					if status.Code(err) != codes.Unauthenticated {
						t.Fatalf("%s: %v, want Unauthenticated", name, err)
					}
				}
			}
			for _, r := range allRoutes(t) {
				if r.path == "/v1/sign-in" || r.path == "/v1/session" {
					continue
				}
				if code := m.sendHTTP(r.method, r.path+"?unknown=1", "this is not JSON"); code != http.StatusUnauthorized {
					t.Errorf("%s %s: status %d", r.method, r.path, code)
				}
			}
		}
	})
}

func TestWaitingAuthenticationsAreLimited(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2)
		follower, mayWait := group[1], false
		follower.Until("the leader is known", func() bool { return follower.Node.OtherLeader() != "" })
		i := &interceptor{checkCluster: new(Server).checkCluster, guard: access.New(access.Config{
			Node: follower.Node, Bootstrap: follower.server.cfg.Bootstrap, Now: time.Now, Logger: follower.server.cfg.Logger,
			CatchUp: func(ctx context.Context) error {
				mayWait = ctx.Err() == nil
				return ctx.Err()
			},
		})}
		i.authenticating.Store(maxWaitingAuthentications)
		unknown, _ := access.NewToken()
		for token, want := range map[string]codes.Code{root: codes.OK, unknown: codes.Unavailable} {
			ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("authorization", "Bearer "+token))
			if err := i.authenticate(ctx, pb.TaskService_Enqueue_FullMethodName); fault.Status(err).Code() != want || mayWait {
				t.Errorf("got %v, want %v; may wait: %t", err, want, mayWait)
			}
		}
	})
}

func TestListsAreBoundedOnEveryPath(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		group := startGroup(t, 2)
		leader, follower := group[0], group[1]
		peer, err := follower.server.peers.Conn(follower.Node.OtherLeader())
		leader.Check(err)
		const n, limit = 500_000, 16 << 20
		tasks := listShape((&pb.EnqueueRequest{}).ProtoReflect().Descriptor().Fields().ByName("tasks"), n)
		outcomes := listShape((&pb.WorkRequest{}).ProtoReflect().Descriptor().Fields().ByName("outcomes"), n)
		for path, conn := range map[string]grpc.ClientConnInterface{"leader": leader.Conn, "follower": follower.Conn, "Raft port": peer} {
			for method, s := range map[string]shape{pb.TaskService_Enqueue_FullMethodName: tasks, pb.WorkerService_Work_FullMethodName: outcomes} {
				for _, compression := range []string{"identity", gzip.Name} {
					got := allocated(limit, func() { err = sendRaw(leader.Ctx(), conn, method, s.wire, grpc.UseCompressor(compression)) })
					if got > limit || status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "too many elements") {
						t.Errorf("%s, %s, %s: allocated %d: %v", path, method, compression, got, err)
					}
				}
			}
		}
		if code, text := follower.Call("POST", "/v1/tasks", "{"+tasks.json+"}"); code != 400 || !strings.Contains(text, "too many elements") {
			t.Errorf("HTTP: %d %s", code, text)
		}
	})
}

func TestCompressedRequests(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		enqueue := func(payload []byte) (*pb.EnqueueResponse, error) {
			return m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: payload}}}, grpc.UseCompressor(gzip.Name))
		}
		payload := bytes.Repeat([]byte("rowlock"), 30_000)
		if out, err := enqueue(payload); err != nil || !bytes.Equal(m.Get(out.GetResults()[0].GetTaskId()).GetPayload(), payload) {
			t.Errorf("the payload was not stored intact: %v", err)
		}
		if _, err := enqueue(make([]byte, 2*message.MaxMessage)); fault.Reason(status.Convert(err)) != "too_large" {
			t.Errorf("a message that expands beyond the limit: %v", err)
		}
	})
}

// TestStalledSenderIsEvicted fills the budget with a request that never completes.
func TestStalledSenderIsEvicted(t *testing.T) {
	for _, protocol := range []string{"HTTP", "gRPC"} {
		t.Run(protocol, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := start(t, withRequestMemory(256<<10))
				transport := m.HTTP.Transport.(*http.Transport).Clone()
				transport.Protocols = new(http.Protocols)
				defer transport.CloseIdleConnections()
				transport.Protocols.SetHTTP1(protocol == "HTTP")
				transport.Protocols.SetUnencryptedHTTP2(protocol == "gRPC")
				address := m.Server.HTTPAddr() + "/v1/tasks"
				if protocol == "gRPC" {
					address = m.Server.APIAddr() + pb.TaskService_Enqueue_FullMethodName
				}
				body, feed := io.Pipe()
				defer feed.Close()
				go feed.Write(append(binary.BigEndian.AppendUint32([]byte{0}, 1<<20), make([]byte, 100<<10)...))
				r, _ := http.NewRequestWithContext(m.Ctx(), "POST", "http://"+address, body)
				r.Header.Set("Content-Type", "application/grpc")
				responses := make(chan *http.Response, 1)
				go func() {
					response, _ := transport.RoundTrip(r)
					responses <- response
				}()
				m.Until("the stalled request is charged", func() bool { return m.Metric("rowlock_api_request_memory_bytes") > 100<<10 })

				_, err := m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: m.Enqueue(rpctest.Some(1, "q")...)[0], Token: 1, Result: make([]byte, 64<<10)})
				if status.Code(err) != codes.FailedPrecondition || m.Metric("rowlock_api_requests_shed_total") != 0 {
					t.Errorf("an outcome did not reach its handler undisturbed: %v", err)
				}
				large := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: make([]byte, 100<<10)}}}
				m.Until("a large request is admitted", func() bool {
					if _, err = m.Tasks.Enqueue(m.Life, large); err != nil && fault.Reason(status.Convert(err)) != "overloaded" {
						t.Fatal(err)
					}
					return err == nil
				})
				if got := <-responses; got == nil || got.StatusCode != http.StatusTooManyRequests && got.Header.Get("Grpc-Status") != "8" {
					t.Errorf("the stalled request got %+v", got)
				}
				m.Until("all memory is released", func() bool { return m.Metric("rowlock_api_request_memory_bytes") == 0 })
			})
		})
	}
}

// TestBurstIsServedByRetries sends far more at once than the budget holds. Each request must be applied exactly once.
func TestBurstIsServedByRetries(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, withRequestMemory(1<<20))
		const clients = 32
		request := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: make([]byte, 200<<10)}}}

		// One request stays in progress until the first refusal, so the overload does not depend on scheduling.
		wire, err := proto.Marshal(request)
		m.Check(err)
		body := &io.LimitedReader{R: bytes.NewReader(wire), N: int64(len(wire))}
		inProgress := m.server.budget.NewRequest()
		m.Check(inProgress.ReadSized(m.Ctx(), body, nil, &pb.EnqueueRequest{}))
		finish := sync.OnceFunc(inProgress.Release)
		defer finish()

		var refusals atomic.Int64
		var group sync.WaitGroup
		for range clients {
			group.Go(func() {
				_, err := m.Tasks.Enqueue(m.Life, request)
				for err != nil && fault.Reason(status.Convert(err)) == "overloaded" {
					refusals.Add(1)
					finish()
					_, err = m.Tasks.Enqueue(m.Life, request)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		group.Wait()

		if refusals.Load() == 0 {
			t.Error("no request was refused as overloaded")
		}
		out, err := pb.NewOperationServiceClient(m.Conn).CountOperation(m.Ctx(), &pb.CountOperationRequest{
			Action: pb.Operation_cancel, Selection: &pb.Selection{Queue: "q"},
		})
		if err != nil || out.GetMatched() != clients {
			t.Errorf("%d tasks were enqueued, want %d: %v", out.GetMatched(), clients, err)
		}
	})
}

func TestReflectionStreamsAreLimited(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		for i := range maxReflectionStreams + 1 {
			stream, err := reflectionpb.NewServerReflectionClient(m.Conn).ServerReflectionInfo(m.Ctx())
			m.Check(err)
			stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
			if _, err := stream.Recv(); (err == nil) != (i < maxReflectionStreams) {
				t.Errorf("stream %d: %v", i, err)
			}
		}
	})
}
