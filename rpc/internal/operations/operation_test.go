package operations_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task/filter"
)

func TestOperationLifecycle(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q", "r")
		ids := m.DeadLetter("q", s, "dial tcp 10.0.0.1:80: i/o timeout", "no user \"ada\"", "dial tcp 10.0.0.2:443: i/o timeout")
		m.DeadLetter("r", s, "dial tcp 10.0.0.3:80: i/o timeout")
		sel := &pb.Selection{Queue: "q", Where: `error.contains("timeout")`}
		count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, Selection: sel})
		if err != nil || count.GetMatched() != 2 || count.GetVisited() != 3 || !count.GetComplete() || len(count.GetExamples()) != 2 ||
			count.GetExamples()[0].GetId() != ids[0] {
			t.Errorf("got %v, error %v", count, err)
		}
		req := &pb.StartOperationRequest{
			Action: pb.Operation_retry, Selection: sel, Name: "ada", Expected: 2, Rate: 1000, RequestId: "one",
			Canary: &pb.Canary{WaitSeconds: 60},
		}
		out, err := m.Operations().StartOperation(m.Ctx(), req)
		m.Check(err)
		again, err := m.Operations().StartOperation(m.Ctx(), req)
		if err != nil || again.GetOperation().GetId() != out.GetOperation().GetId() {
			t.Errorf("the repeated call: %v, %v", again, err)
		}
		id := out.GetOperation().GetId()
		for range 2 { // the canary stages of one task, and of 1% rounded up
			var leased []*pb.LeasedTask
			m.Until("the canary's task is there", func() bool {
				leased = m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 10})
				return len(leased) == 1
			})
			m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: leased[0].GetId(), Token: leased[0].GetToken()}))
		}
		op := m.AwaitOperation(id)
		if op.GetState() != pb.Operation_done || op.GetChanged() != 2 || op.GetVisited() != 3 || op.GetStage() != 3 ||
			op.GetCanary().GetMaxFailedPercent() != 10 || op.GetSelection().GetWhere() != filter.FailedOnly(sel.GetWhere()) || op.GetName() != "ada" {
			t.Errorf("got %v", op)
		}
		if got := m.Get(ids[1]); got.GetState() != pb.Task_dead_letter || len(got.GetFingerprint()) != 16 {
			t.Errorf("got %v", got)
		}
		_, err = m.Operations().AbortOperation(m.Ctx(), &pb.AbortOperationRequest{Id: id})
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "it is done") {
			t.Errorf("got %v", err)
		}
	})
}

func TestEmptyCriterionIsRefusedOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(_ *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "mail"}, &pb.NewTask{Queue: "invoices"})
		for _, path := range []string{"/v1/operations", "/v1/operations:count"} {
			for name, values := range map[string][]string{
				"queue":  {`""`, "null"},
				"kind":   {`""`, "null"},
				"where":  {`""`, "null", `" "`},
				"states": {"[]", "null"},
			} {
				want := "selection." + name + " is empty"
				for _, value := range values {
					body := fmt.Sprintf(`{"action": "delete", "selection": {%q: %s}}`, name, value)
					m.ExpectCall("POST", path, body, want)
					m.ExpectCall("POST", path+"?action=delete", body, want)
				}
				query := map[bool]string{false: "=", true: "[]="}[name == "states"]
				m.ExpectCall("POST", path+"?selection."+name+query, `{"action": "delete"}`, want)
			}
		}

		// A caller who means all queues leaves the criterion out.
		for _, selection := range []string{`null`, `{}`, `{"states": ["pending"], "keep_dependencies": null}`} {
			m.ExpectCall("POST", "/v1/operations:count", `{"action": "delete", "selection": `+selection+`}`, `"matched":"2"`)
		}

		// Programs start a retry with the selection that its count has returned.
		counted := m.JSON("POST", "/v1/operations:count", `{"action": "retry", "selection": {"queue": "mail"}, "failed_only": true}`)
		body, err := json.Marshal(map[string]any{"action": "retry", "selection": counted["selection"]})
		m.Check(err)
		m.ExpectCall("POST", "/v1/operations", string(body), `"operation":`, `"queue":"mail"`)
	})
}

// TestOperationsOverHTTP covers the HTTP routes and paging.
func TestOperationsOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Operations()
		m.Enqueue(rpctest.Some(300, "q")...) // minutes of work at the rate of 1 a second
		var ids []string
		for i := range 3 {
			out := m.JSON("POST", "/v1/operations", fmt.Sprintf(`{"action": "delete", "selection": {"queue": "q", "where": "payload_bytes == %d"}, "rate": 1}`, i))
			ids = append(ids, out["operation"].(map[string]any)["id"].(string))
			if i < 2 {
				m.AwaitOperation(ids[i])
			}
		}
		if got := m.JSON("POST", "/v1/operations:count", `{"action": "cancel", "selection": {"states": ["pending"]}}`); got["matched"] != "300" || got["complete"] != true {
			t.Errorf("got %v", got)
		}
		slow := m.JSON("POST", "/v1/operations", `{"action": "cancel", "rate": 1}`)["operation"].(map[string]any)["id"].(string)
		if got := m.JSON("POST", "/v1/operations/"+slow+":abort", `{}`)["operation"].(map[string]any); got["state"] != "aborted" {
			t.Errorf("got %v", got)
		}
		var seen []string
		for cursor := ""; ; {
			got := m.JSON("GET", "/v1/operations?limit=3&cursor="+cursor, "")
			for _, op := range got["operations"].([]any) {
				seen = append(seen, op.(map[string]any)["id"].(string))
			}
			if cursor = got["next_cursor"].(string); cursor == "" {
				break
			}
		}
		if want := []string{slow, ids[2], ids[1], ids[0]}; fmt.Sprint(seen) != fmt.Sprint(want) {
			t.Errorf("%v, want %v", seen, want)
		}
		m.AwaitOperation(ids[2])
		if got := m.JSON("GET", "/v1/operations?unfinished=true", ""); len(got["operations"].([]any)) != 0 {
			t.Errorf("got %v", got)
		}
	})
}

func TestDeadLetterGroups(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q", "r")
		ids := m.DeadLetter("q", s, "user 1 is unknown", "boom", "user 22 is unknown", "user 333 is unknown")
		m.DeadLetter("r", s, "boom")
		list := func(req *pb.ListDeadLetterGroupsRequest) []*pb.DeadLetterGroup {
			t.Helper()
			out, err := m.Operations().ListDeadLetterGroups(m.Ctx(), req)
			if err != nil || !out.GetComplete() {
				t.Fatalf("got %v, error %v", out, err)
			}
			return out.GetGroups()
		}
		all := list(&pb.ListDeadLetterGroupsRequest{})
		if len(all) != 3 || all[0].GetTasks() != 3 || all[0].GetExampleId() != ids[3] || all[0].GetExampleError() != "user 333 is unknown" ||
			all[0].GetFirstAt().AsTime().After(all[0].GetLastAt().AsTime()) || all[0].GetExampleReason() != "failed" {
			t.Errorf("got %v", all)
		}
		if some := list(&pb.ListDeadLetterGroupsRequest{Queue: "r"}); len(some) != 1 || some[0].GetQueue() != "r" || some[0].GetFingerprint() == all[0].GetFingerprint() {
			t.Errorf("got %v", some)
		}
		if some := list(&pb.ListDeadLetterGroupsRequest{Where: `error == "boom"`, Limit: 1}); len(some) != 1 || some[0].GetTasks() != 1 {
			t.Errorf("got %v", some)
		}
		where := fmt.Sprintf("fingerprint == %q", all[0].GetFingerprint())
		if got := m.ListAll(&pb.ListTasksRequest{Where: where, Limit: 2}); fmt.Sprint(got) != fmt.Sprint([]string{ids[0], ids[2], ids[3]}) {
			t.Errorf("of the group: %v", got)
		}
	})
}

// TestListWhere pages through live and finished tasks.
func TestListWhere(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(rpctest.Some(30, "q")...)
		want := ids[10:] // payload 10 and so on
		req := &pb.ListTasksRequest{Queue: "q", Where: `payload_bytes == 10`, Limit: 7}
		for _, omit := range []bool{true, false} {
			req.OmitPayload = omit
			if got := m.ListAll(req); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%v, want %v", got, want)
			}
		}
		out, err := m.Tasks.ListTasks(m.Ctx(), req)
		if err != nil || string(out.GetTasks()[0].GetPayload()) != "payload 10" {
			t.Errorf("got %v, error %v", out.GetTasks(), err)
		}
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids}))
		req.States = []pb.Task_State{pb.Task_cancelled}
		if got := m.ListAll(req); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("finished: %v, want %v", got, want)
		}
	})
}

func TestInvalidOperationsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		check := func(err error, code codes.Code, want string) {
			t.Helper()
			if status.Code(err) != code || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %v with %q", err, code, want)
			}
		}
		zero, much := -1.0, 101.0
		for want, req := range map[string]*pb.StartOperationRequest{
			"action is required":    {},
			"selection.queue \"/\"": {Action: pb.Operation_retry, Selection: &pb.Selection{Queue: "/"}},
			"selection.where: invalid filter at column 1: unknown name 'x'": {Action: pb.Operation_retry, Selection: &pb.Selection{Where: "x == 1"}},
			"selection.states[1] is running, which retry doesn't cover: it covers scheduled, blocked, dead_letter": {
				Action: pb.Operation_retry, Selection: &pb.Selection{States: []pb.Task_State{pb.Task_dead_letter, pb.Task_running}},
			},
			"mixes finished states": {
				Action: pb.Operation_delete, Selection: &pb.Selection{States: []pb.Task_State{pb.Task_dead_letter, pb.Task_completed}},
			},
			"rate must be at most":         {Action: pb.Operation_retry, Rate: 2_000_000},
			"canary applies only to retry": {Action: pb.Operation_cancel, Canary: &pb.Canary{}},
			"canary.wait_seconds":          {Action: pb.Operation_retry, Canary: &pb.Canary{WaitSeconds: 0.1}},
			"canary.max_failed_percent":    {Action: pb.Operation_retry, Canary: &pb.Canary{MaxFailedPercent: &zero}},
			"percent must be 0 to 100":     {Action: pb.Operation_retry, Canary: &pb.Canary{MaxFailedPercent: &much}},
			"name has":                     {Action: pb.Operation_retry, Name: strings.Repeat("x", 200)},
			"request_id has":               {Action: pb.Operation_retry, RequestId: strings.Repeat("x", 65)},
		} {
			_, err := m.Operations().StartOperation(m.Ctx(), req)
			check(err, codes.InvalidArgument, want)
		}
		_, err := m.Operations().GetOperation(m.Ctx(), &pb.GetOperationRequest{Id: "x"})
		check(err, codes.InvalidArgument, "not an operation ID")
		_, err = m.Operations().GetOperation(m.Ctx(), &pb.GetOperationRequest{Id: "0000000000999"})
		check(err, codes.NotFound, "no operation 0000000000999")
		_, err = m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: &pb.Selection{Queue: "typo"}})
		check(err, codes.NotFound, `no queue "typo"`)
		_, err = m.Operations().AbortOperation(m.Ctx(), &pb.AbortOperationRequest{Id: "0000000000999"})
		check(err, codes.NotFound, "no operation 0000000000999")
		_, err = m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{Where: "priority"})
		check(err, codes.InvalidArgument, "where: the filter has type int")
		_, err = m.Operations().ListDeadLetterGroups(m.Ctx(), &pb.ListDeadLetterGroupsRequest{Where: "("})
		check(err, codes.InvalidArgument, "where: invalid filter")
	})
}

// TestExplainOperationThatGoesBackwards covers the actions that visit the newest task first.
func TestExplainOperationThatGoesBackwards(t *testing.T) {
	for _, action := range []pb.Operation_Action{pb.Operation_cancel, pb.Operation_delete} {
		t.Run(action.String(), func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				ids := m.Enqueue(rpctest.Some(10, "q")...)
				m.Must(m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{
					Action: action, Selection: &pb.Selection{States: []pb.Task_State{pb.Task_pending}}, Rate: 1,
				}))

				out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: ids[0]})
				m.Check(err)
				if !slices.ContainsFunc(out.GetReasons(), func(r *pb.Reason) bool { return r.GetCode() == "operation" }) {
					t.Errorf("got the reasons %v, want one that names the operation", out.GetReasons())
				}
			})
		})
	}
}

// TestExplainOperation checks that a task's explanation names the operation that will change it.
func TestExplainOperation(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.DeadLetter("q", m.Session("q"), "one", "two", "three")
		sel := &pb.Selection{States: []pb.Task_State{pb.Task_dead_letter}, Where: `error != "two"`}
		out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{
			Action: pb.Operation_retry, Selection: sel, Canary: &pb.Canary{WaitSeconds: 3600}, Expected: 3,
		})
		m.Check(err)
		m.Until("the canary waits", func() bool { return m.Get(ids[0]).GetState() == pb.Task_pending })
		for i, want := range []string{"", "", "is selected by operation " + out.GetOperation().GetId() + " (retry, waiting_canary), which will retry it"} {
			x, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: ids[i]})
			m.Check(err)
			got := ""
			for _, r := range x.GetReasons() {
				if r.GetCode() == "operation" {
					got = r.GetMessage()
				}
			}
			if !strings.HasPrefix(got, want) || want == "" && got != "" {
				t.Errorf("task %d: %q, want %q", i, got, want)
			}
		}
	})
}
