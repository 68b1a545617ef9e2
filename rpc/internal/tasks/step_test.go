package tasks_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func suspendAll(m *rpctest.Member, l *pb.LeasedTask) {
	m.T.Helper()
	for range 2 { // a retry is acknowledged
		m.Must(m.Steps().Suspend(m.Ctx(), &pb.SuspendRequest{TaskId: l.GetId(), Token: l.GetToken()}))
	}
}

func TestApprovalOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, session := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "order-1"})[0], m.Session("q")
		l := m.LeaseNext(session)
		lease := fmt.Sprintf(`"task_id":%q,"token":"%d"`, id, l.GetToken())
		m.JSON("POST", "/v1/journals:write", `{"writes":[{`+lease+`,"kind":"step","name":"ask","value_json":{"n":9007199254740993}},`+
			`{`+lease+`,"kind":"signal","name":"approval","seconds":3600}]}`)
		exchange := fmt.Sprintf("/v1/sessions/%d:exchange", session)
		m.JSON("POST", exchange, `{"outcomes":[{`+lease+`,"suspended":{}}]}`)
		m.JSON("POST", "/v1/tasks/"+id+":signal", `{"name":"approve"}`)
		if _, text := m.Call("GET", "/v1/tasks/"+id+":explain", ""); !strings.Contains(text, `is waiting for signal \"approval\" until`) ||
			!strings.Contains(text, `it has received signal \"approve\", which it is not waiting for`) {
			t.Errorf("explanation: %s", text)
		}
		signal := `{"queue":"q","unique_key":"order-1","name":"approval","payload_json":true}`
		if first, second := m.JSON("POST", "/v1/tasks:signal", signal), m.JSON("POST", "/v1/tasks:signal", signal); first["duplicate"] != false ||
			second["duplicate"] != true || first["task_id"] != id {
			t.Errorf("signals: %v, %v", first, second)
		}
		_, text := m.Call("POST", exchange, `{"max_tasks":1}`)
		for _, value := range []string{"eyJuIjo5MDA3MTk5MjU0NzQwOTkzfQ==", "dHJ1ZQ=="} {
			if !strings.Contains(text, value) {
				t.Errorf("the lease lacks the value %s: %s", value, text)
			}
		}

		m.CancelAll(id)
		if out := m.JSON("POST", "/v1/tasks/"+id+":signal", `{"name":"approval"}`); out["duplicate"] != true {
			t.Errorf("duplicate after the end: %v", out)
		}
		if code, text := m.Call("POST", "/v1/tasks/"+id+":signal", `{"name":"other"}`); code == 200 || !strings.Contains(text, "signal_too_late") {
			t.Errorf("new signal after the end: %d %s", code, text)
		}
	})
}

func TestLargeValuesAreEvictedAndReloaded(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Checkpoints.PayloadBudget = 1 })
		large := func(c byte) []byte { return bytes.Repeat([]byte{c}, 1<<20) }
		id, session := m.Enqueue(&pb.NewTask{Queue: "q", Payload: large('p')})[0], m.Session("q")
		l := m.LeaseNext(session)
		m.Record(l, rpctest.StepOf("medium", large('m')[:1000]), rpctest.StepOf("large", large('s')),
			&pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "child", Child: &pb.NewTask{Queue: "q", Payload: large('c')}})
		suspendAll(m, l)
		child := m.LeaseNext(session)
		m.CompleteWith(child, large('r'))
		m.Until("all values are evicted", func() (evicted bool) {
			m.Node.Inspect(func(state task.View) {
				parsed, _ := task.ParseID(id)
				page, _ := state.Journal(parsed, 0, 1<<30)
				evicted = page.Entries[0].OnDisk && page.Entries[1].OnDisk && page.Entries[2].OnDisk
			})
			return evicted
		})

		l = m.LeaseNext(session)
		entries := l.GetJournal().GetEntries()
		for more := l.GetJournal().GetMore(); more; {
			out, err := m.Steps().ReadJournal(m.Ctx(), &pb.ReadJournalRequest{TaskId: id, Token: l.GetToken(), After: uint32(len(entries))})
			m.Check(err)
			entries, more = append(entries, out.GetJournal().GetEntries()...), out.GetJournal().GetMore()
		}
		entries = append(entries, m.Record(l, rpctest.StepOf("large", nil))...)
		for i, want := range [][]byte{large('m')[:1000], large('s'), large('r'), large('s')} {
			if !bytes.Equal(entries[i].GetValue(), want) {
				t.Errorf("entry %d has %d bytes", i, len(entries[i].GetValue()))
			}
		}
		if !bytes.Equal(l.GetPayload(), large('p')) || !bytes.Equal(m.Get(child.GetId()).GetResult(), large('r')) {
			t.Error("the payload or the child's result has changed")
		}
		if r := m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{m.Get(id)}}); !strings.Contains(r[0].GetError().GetMessage(), "only 1 of its 3") {
			t.Errorf("import of a partial journal: %v", r)
		}

		m.CompleteWith(l, nil)
		_, err := m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "child", UnfinishedOnly: new(false)})
		if !strings.Contains(fmt.Sprint(err), "does not keep the value") {
			t.Errorf("retry without the values: %v", err)
		}
	})
}

func TestExportAndImportKeepTheJournal(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, session := m.Enqueue(&pb.NewTask{Queue: "q"})[0], m.Session("q")
		l := m.LeaseNext(session)
		child := m.Record(l, rpctest.StepOf("a", make([]byte, 1000)), &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "go", Seconds: 3600},
			&pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "c", Child: &pb.NewTask{Queue: "children"}})[2].GetChildId()
		suspendAll(m, l)
		list, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{Where: "priority == 5"})
		m.Check(err)
		m.Delete(id, child)
		for _, r := range m.Import(&pb.ImportTasksRequest{Tasks: list.GetTasks()}) {
			if r.GetError() != nil {
				t.Fatal(r)
			}
		}
		m.CompleteWith(m.LeaseNext(m.Session("children")), []byte("result"))
		entries := m.LeaseNext(session).GetJournal().GetEntries()
		if len(entries) != 3 || len(entries[0].GetValue()) != 1000 || entries[1].GetDeadline() == nil || string(entries[2].GetValue()) != "result" {
			t.Errorf("journal after the import: %v", entries)
		}
	})
}

func TestImportUnderNewIDsKeepsChildren(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		from := servertest.Start(t)
		from.Enqueue(&pb.NewTask{Queue: "q"})
		l := from.LeaseNext(from.Session("q"))
		spawn := func(name string) *pb.JournalWrite {
			return &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: name, Child: &pb.NewTask{Queue: "children"}}
		}
		from.Record(l, spawn("new ID"), spawn("same ID"))
		suspendAll(from, l)
		list, err := from.Tasks.ListTasks(from.Ctx(), &pb.ListTasksRequest{Where: "priority == 5"})
		from.Check(err)
		parent, children := list.GetTasks()[0], list.GetTasks()[1:]

		m := servertest.Start(t)
		m.Enqueue(&pb.NewTask{Queue: "other"}, &pb.NewTask{Queue: "other"})
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{parent}})
		m.Import(&pb.ImportTasksRequest{
			Tasks: children, Parents: []*pb.ImportTasksRequest_Parent{{Id: parent.GetId(), EnqueuedAt: parent.GetEnqueuedAt()}},
		})
		session, worker := m.Session("q"), m.Session("children")
		suspendAll(m, m.LeaseNext(session))
		for range children {
			m.CompleteWith(m.LeaseNext(worker), []byte("result"))
		}
		entries := m.LeaseNext(session).GetJournal().GetEntries()
		if len(entries) != 2 || string(entries[0].GetValue()) != "result" || string(entries[1].GetValue()) != "result" {
			t.Errorf("journal after the import: %v", entries)
		}
	})
}

func TestRetryOfAFinishedTaskFromAStep(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, session := m.Enqueue(&pb.NewTask{Queue: "q"})[0], m.Session("q")
		l := m.LeaseNext(session)
		m.Record(l, rpctest.StepOf("charge", []byte("1")), rpctest.StepOf("mail", []byte("2")))
		m.CompleteWith(l, nil)
		typo := &pb.RetryFromStepRequest{TaskId: id, Name: "typo", UnfinishedOnly: new(false)}
		if _, err := m.Steps().RetryFromStep(m.Ctx(), typo); status.Code(err) != codes.NotFound {
			t.Errorf("unknown step: %v, want NotFound", err)
		}
		for range 2 {
			m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "mail", RequestId: "once", UnfinishedOnly: new(false)}))
		}
		again := m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 5})
		if len(again) != 1 || again[0].GetJournal().GetTotal() != 1 || string(again[0].GetJournal().GetEntries()[0].GetValue()) != "1" {
			t.Errorf("the new task: %v", again)
		}
	})
}

func TestStepsAndRoles(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		m := group[0]
		admin := rpctest.WithToken(m.Ctx(), root)
		secret := map[string]string{}
		for _, role := range []string{"worker", "viewer", "producer"} {
			token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(admin, &pb.CreateTokenRequest{
				Name: role, Grants: []*pb.Grant{{Role: role, Queues: []string{"own"}}},
			})
			m.Check(err)
			secret[role] = token.GetSecret()
		}
		leases := map[string]*pb.LeasedTask{}
		for _, queue := range []string{"own", "foreign"} {
			_, _ = m.Tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue, UniqueKey: "k"}}})
			s, _ := m.Workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: queue}}}})
			out, err := m.Workers.Lease(admin, &pb.LeaseRequest{SessionId: s.GetSessionId()})
			m.Check(err)
			leases[queue] = out.GetTasks()[0]
		}
		own, foreign := leases["own"], leases["foreign"]
		out, err := m.Steps().WriteJournal(rpctest.WithToken(m.Ctx(), secret["worker"]), &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{
			{TaskId: foreign.GetId(), Token: foreign.GetToken(), Kind: pb.JournalEntry_step, Name: "a"},
			{TaskId: own.GetId(), Token: own.GetToken(), Kind: pb.JournalEntry_child, Name: "a", Child: &pb.NewTask{Queue: "foreign"}},
			{TaskId: own.GetId(), Token: own.GetToken(), Kind: pb.JournalEntry_step},
			{TaskId: own.GetId(), Token: own.GetToken(), Kind: pb.JournalEntry_step, Name: "a", Value: []byte("secret")},
			{TaskId: own.GetId(), Token: own.GetToken(), Kind: pb.JournalEntry_step, Name: "b", Error: "secret"},
		}})
		var reasons []string
		for _, r := range out.GetResults() {
			reasons = append(reasons, r.GetError().GetReason())
		}
		if got := strings.Join(reasons, ","); err != nil || got != "not_found,denied,invalid,," {
			t.Errorf("writes of a worker: %s, %v", got, err)
		}
		read := &pb.ReadJournalRequest{TaskId: foreign.GetId(), Token: foreign.GetToken()}
		if _, err := m.Steps().ReadJournal(rpctest.WithToken(m.Ctx(), secret["worker"]), read); status.Code(err) != codes.NotFound {
			t.Errorf("foreign journal: %v, want NotFound", err)
		}

		viewer := rpctest.WithToken(m.Ctx(), secret["viewer"])
		steps, _ := m.Steps().ListSteps(viewer, &pb.ListStepsRequest{TaskId: own.GetId()})
		got, _ := m.Tasks.GetTask(viewer, &pb.GetTaskRequest{Id: own.GetId()})
		for _, j := range []*pb.Journal{steps.GetJournal(), got.GetTask().GetJournal()} {
			if len(j.GetEntries()) != 2 || strings.Contains(j.String(), "secret") {
				t.Errorf("a viewer sees %v", j)
			}
		}
		for req, want := range map[*pb.SignalTaskRequest]codes.Code{
			{TaskId: own.GetId(), Name: "s"}: codes.OK, {Queue: "own", UniqueKey: "k", Name: "s"}: codes.OK,
			{TaskId: foreign.GetId(), Name: "s"}: codes.PermissionDenied, {Queue: "foreign", UniqueKey: "k", Name: "s"}: codes.PermissionDenied,
		} {
			if _, err := m.Steps().SignalTask(rpctest.WithToken(m.Ctx(), secret["producer"]), req); status.Code(err) != want {
				t.Errorf("signal %v: %v, want %s", req, err, want)
			}
		}
	})
}
