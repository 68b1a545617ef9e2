package rpc

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestAuditRecordsActions checks that the audit log records who did what, over gRPC, HTTP and forwarding, and that it contains no secrets.
func TestAuditRecordsActions(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2)
		lead, follower := group[0], group[1]
		const secret = "s3cr3t-in-a-payload"
		made, err := pb.NewAccessServiceClient(lead.Conn).CreateToken(rpctest.WithToken(lead.Ctx(), root), &pb.CreateTokenRequest{Name: "ada", Grants: []*pb.Grant{{Role: "operator"}}})
		lead.Check(err)
		ada := rpctest.WithToken(lead.Ctx(), made.GetSecret())
		enqueued, err := lead.Tasks.Enqueue(ada, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "billing", Payload: []byte(`"` + secret + `"`), DelaySeconds: 3600}}})
		lead.Check(err)
		id := enqueued.GetResults()[0].GetTaskId()
		why := metadata.AppendToOutgoingContext(ada, access.ReasonHeader, "für Köln")
		lead.Must(follower.Queues.PauseQueue(why, &pb.PauseQueueRequest{Name: "billing"}))
		response := follower.Request(http.MethodPost, "/v1/queues/billing:resume", "{}", "Authorization", "Bearer "+made.GetSecret(), "Rowlock-Reason", "über HTTP")
		if response.StatusCode != http.StatusOK {
			t.Fatal(response)
		}
		lead.Must(lead.Tasks.CancelTasks(ada, &pb.CancelTasksRequest{Ids: []string{id}}))
		started, err := pb.NewOperationServiceClient(follower.Conn).StartOperation(ada, &pb.StartOperationRequest{
			Action: pb.Operation_delete, Selection: &pb.Selection{Queue: "billing", Where: `payload == "` + secret + `"`}, RequestId: "once",
		})
		lead.Check(err)
		_, err = pb.NewOperationServiceClient(follower.Conn).StartOperation(ada, &pb.StartOperationRequest{ // a retry
			Action: pb.Operation_delete, Selection: &pb.Selection{Queue: "billing", Where: `payload == "` + secret + `"`}, RequestId: "once",
		})
		if err != nil {
			t.Fatal(started, err)
		}
		if _, err := lead.Queues.PurgeQueue(ada, &pb.PurgeQueueRequest{Name: "none"}); err == nil {
			t.Fatal("a queue that isn't there was purged")
		}
		backup, err := pb.NewBackupServiceClient(follower.Conn).SaveBackup(rpctest.WithToken(follower.Ctx(), root), &pb.SaveBackupRequest{})
		lead.Check(err)
		for err == nil {
			_, err = backup.Recv()
		}
		var got []string
		lead.Until("all of it is recorded", func() bool {
			list, err := pb.NewAccessServiceClient(follower.Conn).ListAudit(rpctest.WithToken(lead.Ctx(), root), &pb.ListAuditRequest{After: new(uint64)})
			lead.Check(err)
			got = nil
			for _, r := range list.GetRecords() {
				outcome := "done"
				if r.GetError() != "" {
					outcome = "failed"
				}
				names := task.AuditTargetText(r.GetTarget())
				got = append(got, fmt.Sprintf("%s %s %s %d [%s] %s", r.GetWho(), r.GetAction(), names, r.GetChanged(), r.GetReason(), outcome))
				if !strings.HasPrefix(lead.Server.APIAddr(), r.GetFrom()+":") {
					t.Errorf("%s came from %q", r.GetAction(), r.GetFrom())
				}
				if text := r.String(); strings.Contains(text, secret) || strings.Contains(text, strings.TrimPrefix(made.GetSecret(), "rowlock_")[11:]) {
					t.Errorf("the audit log contains a secret: %s", text)
				}
			}
			return len(got) >= 8
		})
		want := []string{
			"bootstrap join cluster n2, address " + follower.Node.Status().Address + " 0 [] done",
			"bootstrap create token ada 1 [] done",
			"ada pause queue billing 1 [für Köln] done",
			"ada resume queue billing 1 [über HTTP] done",
			"ada cancel tasks task " + id + ", from queue billing 1 [] done",
			"ada start operation delete billing 1 [] done",
			"ada purge queue none 0 [] failed",
			"bootstrap save backup  0 [] done",
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		list, err := pb.NewAccessServiceClient(lead.Conn).ListAudit(rpctest.WithToken(lead.Ctx(), root), &pb.ListAuditRequest{Action: "PURGE", Target: "none", Limit: 1})
		if err != nil || len(list.GetRecords()) != 1 || list.GetRecords()[0].GetWho() != "ada" {
			t.Errorf("who purged the queue: %v, %v", list, err)
		}
	})
}

// TestAuditOfRequestWithoutCommands checks that a request that proposes no command still gets an audit record, and that the leader keeps
// running.
func TestAuditOfRequestWithoutCommands(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t)
		const none = "000000000000Z"
		out, err := m.Tasks.CorrectTasks(m.Ctx(), &pb.CorrectTasksRequest{Corrections: []*pb.Correction{{Id: none, Payload: []byte("1")}}})
		if err != nil || out.GetResults()[0].GetError().GetReason() != "not_found" {
			t.Fatal(out, err)
		}
		list, err := pb.NewAccessServiceClient(m.Conn).ListAudit(m.Ctx(), &pb.ListAuditRequest{After: new(uint64)})
		if err != nil || len(list.GetRecords()) != 1 || task.AuditTargetText(list.GetRecords()[0].GetTarget()) != "task "+none {
			t.Errorf("the audit has %v, %v", list.GetRecords(), err)
		}
	})
}

// TestAuditOfFinishedTasks checks that retrying or deleting a finished task has one record, also if the request is repeated.
func TestAuditOfFinishedTasks(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t)
		ids := m.Enqueue(&pb.NewTask{Queue: "mail"})
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids}))
		for range 2 {
			m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: ids, RequestId: "again"}))
		}
		m.Delete(ids...)
		list, err := pb.NewAccessServiceClient(m.Conn).ListAudit(m.Ctx(), &pb.ListAuditRequest{After: new(uint64)})
		if err != nil || len(list.GetRecords()) != 2 {
			t.Fatalf("the audit log has %v, %v; want two records", list.GetRecords(), err)
		}
		for _, r := range list.GetRecords() {
			if r.GetError() != "" || r.GetChanged() != 1 {
				t.Errorf("record %v, want one change and no error", r)
			}
		}
	})
}

func TestAuditCountsBulkChanges(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		expect := func(action string, want ...string) {
			t.Helper()
			if got := m.AuditCounts(action); !slices.Equal(got, want) {
				t.Errorf("%s: the audit log counts %q, want %q", action, got, want)
			}
		}
		ids := m.Enqueue(rpctest.Some(301, "q")...)
		m.Lease(&pb.LeaseRequest{SessionId: m.Session("q"), MaxTasks: 1}) // the first correction is refused
		m.CancelAll(ids[300])                                             // and the last one enqueues a copy
		for range 2 {
			m.CorrectPayload("once", ids[1:]...)
		}
		m.CorrectPayload("", ids...) // the last one has been copied
		m.CorrectPayload("", ids[0], "00Z00000000ZZ")
		expect("correct", "300", "299", task.WrongState.Err().Error())

		large := &pb.EditTasksRequest{}
		for _, id := range ids[1:13] {
			large.Corrections = append(large.Corrections, &pb.Correction{Id: id, Payload: make([]byte, 100<<10)})
		}
		m.Must(m.Tasks.EditTasks(m.Ctx(), large))
		expect("edit", "2", "2", "2", "2", "2", "2")

		m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: []string{"00000000000ZZ"}, RequestId: "missing"}))
		expect("delete", task.NotLive.Err().Error())

		foreign := m.Get(ids[20])
		foreign.Id = "0000000ZZZZZZ" // the cluster must advance its counters first
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{foreign}})
		expect("import", "1")
	})
}

func TestAuditFindsEveryNamedTask(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		all := m.Enqueue(slices.Concat(rpctest.Some(600, "billing"), rpctest.Some(2, "mail"))...)
		var named []string
		for i := 0; i < len(all); i += 2 {
			named = append(named, all[i])
		}
		m.CancelAll(all[600]) // the only named task in its queue has finished
		m.CorrectPayload("", named...)
		m.Must(m.Tasks.MoveTasks(m.Ctx(), &pb.MoveTasksRequest{Ids: named[:10], Queue: "later"}))
		for target, want := range map[string]string{
			all[300]: "correct", "task " + all[598]: "correct", strings.ToLower(all[600]): "correct", all[18]: "correct move",
			"billing": "correct move", "mail": "correct", "later": "move", all[301]: "", "ids:": "",
		} {
			list, err := pb.NewAccessServiceClient(m.Conn).ListAudit(m.Ctx(), &pb.ListAuditRequest{Target: target, After: new(uint64)})
			m.Check(err)
			var got []string
			for _, r := range list.GetRecords() {
				got = append(got, strings.TrimSuffix(r.GetAction(), " tasks"))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("target %q finds %q, want %q", target, got, want)
			}
		}
	})
}
