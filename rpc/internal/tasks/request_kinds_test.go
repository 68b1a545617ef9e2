package tasks_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestRequestIDOfAnotherKindIsAConflict(t *testing.T) {
	const id = "order-7"
	for name, request := range map[string]func(*rpctest.Member, *pb.NewTask) error{
		"enqueue": func(m *rpctest.Member, n *pb.NewTask) error {
			_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{RequestId: id, Tasks: []*pb.NewTask{n}})
			return err
		},
		"workflow": func(m *rpctest.Member, n *pb.NewTask) error {
			n.Ref = "a"
			req := &pb.EnqueueGraphRequest{RequestId: id, Tasks: []*pb.NewTask{n}}
			_, err := pb.NewWorkflowServiceClient(m.Conn).EnqueueGraph(m.Ctx(), req)
			return err
		},
		"batch": func(m *rpctest.Member, n *pb.NewTask) error {
			_, err := pb.NewBatchServiceClient(m.Conn).CreateBatch(m.Ctx(), &pb.CreateBatchRequest{RequestId: id, OnComplete: n})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				m.Check(request(m, &pb.NewTask{Queue: "q", Kind: "invoice", Payload: []byte(`"at noon"`)}))
				m.Check(request(m, &pb.NewTask{Queue: "q", Kind: "invoice", Payload: []byte(`"at one"`)}))
				m.Check(request(m, &pb.NewTask{Queue: "q", Kind: "bill", FormerKinds: []string{"invoice"}}))
				if ids := m.ListAll(&pb.ListTasksRequest{}); len(ids) > 1 {
					t.Errorf("the tasks %v were enqueued", ids)
				}
				err := request(m, &pb.NewTask{Queue: "q", Kind: "ship", FormerKinds: []string{"send"}})
				if got := rpctest.ReasonOf(err); got != "request_id_used" {
					t.Errorf("got %v, want request_id_used", err)
				}
			})
		})
	}
}

func TestKeyOfAnotherKindNamesTheRemedy(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "q", Kind: "invoice", UniqueKey: "order-7"})
		ship := &pb.NewTask{Queue: "q", Kind: "ship", UniqueKey: "order-7", UniqueMode: pb.UniqueMode_return}
		resp, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{ship}})
		m.Check(err)
		if got := resp.GetResults()[0].GetError(); got.GetReason() != "unique_taken" || !strings.Contains(got.GetMessage(), "put the kind in the key") {
			t.Errorf("got %v, want unique_taken with the remedy", got)
		}
	})
}

func TestScheduleKeepsFormerKindsForItsTicks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		former := m.Enqueue(&pb.NewTask{Queue: "q", Kind: "invoice", UniqueKey: "daily"})[0]
		m.PutManual("s", &pb.NewTask{Queue: "q", Kind: "bill", FormerKinds: []string{"invoice"}, UniqueKey: "daily", UniqueMode: pb.UniqueMode_replace})
		m.ExpectCall("GET", "/v1/schedules/s", "", `"former_kinds":["invoice"]`)
		m.Trigger("s")
		if got := m.Get(former).GetReason(); got != "replaced" {
			t.Errorf("the former holder has the reason %q", got)
		}
	})
}

func TestFormerKindsAreValidated(t *testing.T) {
	servertest.Simulate(t, func(_ *testing.T, m *rpctest.Member) {
		for _, kinds := range []string{`"a\n"`, `"` + strings.Repeat("a", 129) + `"`, strings.Repeat(`"a",`, 32) + `"a"`} {
			m.ExpectCall("POST", "/v1/tasks", `{"tasks": [{"queue": "q", "former_kinds": [`+kinds+`]}]}`, "INVALID_ARGUMENT", "former_kinds")
		}
	})
}
