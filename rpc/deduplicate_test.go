package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/test/stored"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// queueOwner is a caller whose token grants access to one queue.
type queueOwner struct {
	m            *member
	queue, token string
	session      uint64
}

func newQueueOwner(m *member, root, queue string) *queueOwner {
	m.T.Helper()
	grants := []*pb.Grant{{Role: "producer", Queues: []string{queue}}, {Role: "worker", Queues: []string{queue}}}
	made, err := pb.NewAccessServiceClient(m.Conn).CreateToken(rpctest.WithToken(m.Ctx(), root), &pb.CreateTokenRequest{Name: queue, Grants: grants})
	if err != nil {
		m.T.Fatal(err)
	}
	o := &queueOwner{m: m, queue: queue, token: made.GetSecret()}
	worker := &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: queue}}}
	opened, err := m.Workers.OpenSession(o.ctx(), &pb.OpenSessionRequest{Worker: worker})
	if err != nil {
		m.T.Fatal(err)
	}
	o.session = opened.GetSessionId()
	return o
}

func (o *queueOwner) ctx() context.Context { return rpctest.WithToken(o.m.Ctx(), o.token) }

// enqueue sends one task and returns its ID. If replays is not empty, the response must be a replay with that task ID.
func (o *queueOwner) enqueue(req *pb.EnqueueRequest, replays string) string {
	o.m.T.Helper()
	req.Tasks = []*pb.NewTask{{Queue: o.queue}}
	out, err := o.m.Tasks.Enqueue(o.ctx(), req)
	if err != nil || out.GetReplayed() != (replays != "") || replays != "" && out.GetResults()[0].GetTaskId() != replays {
		o.m.T.Fatalf("%s: got %v, %v; want a replay of %q", o.queue, out, err, replays)
	}
	return out.GetResults()[0].GetTaskId()
}

// lease leases under a fixed request ID and expects one task.
func (o *queueOwner) lease(want string, replayed bool) {
	o.m.T.Helper()
	out, err := o.m.Workers.Lease(o.ctx(), &pb.LeaseRequest{SessionId: o.session, RequestId: "lease"})
	if err != nil || len(out.GetTasks()) != 1 || out.GetTasks()[0].GetId() != want || out.GetReplayed() != replayed {
		o.m.T.Fatalf("%s: got %v, %v; want task %s, replayed = %v", o.queue, out, err, want, replayed)
	}
}

// openProducer returns the first request of a new producer.
func (o *queueOwner) openProducer() *pb.EnqueueRequest {
	o.m.T.Helper()
	out, err := o.m.Tasks.OpenProducer(o.ctx(), &pb.OpenProducerRequest{})
	if err != nil {
		o.m.T.Fatal(err)
	}
	return &pb.EnqueueRequest{ProducerId: out.GetProducerId(), Sequence: 1}
}

func (o *queueOwner) cannotUseProducer(req *pb.EnqueueRequest) {
	o.m.T.Helper()
	req.Tasks = []*pb.NewTask{{Queue: o.queue}}
	if _, err := o.m.Tasks.Enqueue(o.ctx(), req); fault.Reason(status.Convert(err)) != "unknown_producer" {
		o.m.T.Fatalf("%s used another caller's producer: %v", o.queue, err)
	}
}

func TestRequestIDsAreScopedToTheCaller(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2)
		m := group[1] // a follower, so that every request is forwarded
		mail, billing := newQueueOwner(m, root, "mail"), newQueueOwner(m, root, "billing")
		order := &pb.EnqueueRequest{RequestId: "order-7"}
		letter, invoice := mail.enqueue(order, ""), billing.enqueue(order, "")
		mail.lease(letter, false)
		billing.lease(invoice, false)
		producer := mail.openProducer()
		billing.cannotUseProducer(producer)
		produced := mail.enqueue(producer, "")

		rotate := &pb.RotateTokenRequest{Name: "mail", OverlapSeconds: new(0.0)}
		rotated, err := pb.NewAccessServiceClient(m.Conn).RotateToken(rpctest.WithToken(m.Ctx(), root), rotate)
		m.Check(err)
		mail.token = rotated.GetSecret()
		mail.enqueue(order, letter)
		mail.enqueue(producer, produced)
		mail.lease(letter, true)
		order.FirstSentAt = timestamppb.New(time.Now().Add(-48 * time.Hour)) // refused unless the scoped response is found
		billing.enqueue(order, invoice)
	})
}

// The data was written by 0.11.0, in simulated time and held at feature level 4, where responses have no owner. With its token, mail has
// enqueued under a request ID and as a producer, and has leased the first task.
func TestRequestIDsSurviveTheUpgrade(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		dir := stored.Unpack(t, "testdata/level4-requests.zip")
		var before struct {
			MailToken, BillingToken, Letter, Produced string
			MailSession, BillingSession, Producer     uint64
		}
		text, err := os.ReadFile(filepath.Join(dir, "responses.json"))
		if err := errors.Join(err, json.Unmarshal(text, &before)); err != nil {
			t.Fatal(err)
		}
		root, _ := access.NewToken()
		m := startIn(t, filepath.Join(dir, "data"), rpctest.WithBootstrapToken(root))
		mail := &queueOwner{m: m, queue: "mail", token: before.MailToken, session: before.MailSession}
		billing := &queueOwner{m: m, queue: "billing", token: before.BillingToken, session: before.BillingSession}
		order, producer := &pb.EnqueueRequest{RequestId: "order-7"}, &pb.EnqueueRequest{ProducerId: before.Producer, Sequence: 1}
		letter, produced := before.Letter, before.Produced

		invoice := billing.enqueue(order, "")
		billing.enqueue(order, invoice)
		billing.lease(invoice, false)
		mail.enqueue(order, letter)
		mail.lease(letter, true)
		mail.enqueue(producer, produced)
		billing.cannotUseProducer(producer)
	})
}

func TestRequestIDsImplyAReplayedField(t *testing.T) {
	protoregistry.GlobalFiles.RangeFilesByPackage("rowlock.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for k := range methods.Len() {
				m := methods.Get(k)
				if m.Input().Fields().ByName("request_id") != nil && m.Output().Fields().ByName(replayedField) == nil {
					t.Errorf("%s has no field %q", m.Output().Name(), replayedField)
				}
			}
		}
		return true
	})
}
