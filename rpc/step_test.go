package rpc

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func (m *member) steps() pb.StepServiceClient { return pb.NewStepServiceClient(m.conn) }

func (m *member) leaseNext(session uint64) *pb.LeasedTask {
	m.t.Helper()
	return m.lease(&pb.LeaseRequest{SessionId: session, WaitSeconds: 30})[0]
}

// record writes journal entries under a lease. All writes must succeed.
func (m *member) record(l *pb.LeasedTask, writes ...*pb.JournalWrite) (entries []*pb.JournalEntry) {
	m.t.Helper()
	for _, w := range writes {
		w.TaskId, w.Token = l.GetId(), l.GetToken()
	}
	out, err := m.steps().WriteJournal(m.ctx(), &pb.WriteJournalRequest{Writes: writes})
	m.check(err)
	for _, r := range out.GetResults() {
		if r.GetError() != nil {
			m.t.Fatal(r.GetError())
		}
		entries = append(entries, r.GetEntry())
	}
	return entries
}

func (m *member) suspendAll(l *pb.LeasedTask) {
	m.t.Helper()
	for range 2 { // a retry is acknowledged
		m.must(m.steps().Suspend(m.ctx(), &pb.SuspendRequest{TaskId: l.GetId(), Token: l.GetToken()}))
	}
}

func (m *member) completeWith(l *pb.LeasedTask, result []byte) {
	m.t.Helper()
	m.must(m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken(), Result: result}))
}

func stepOf(name string, value []byte) *pb.JournalWrite {
	return &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: name, Value: value}
}

func TestApprovalOverHTTP(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id, session := m.enqueue(&pb.NewTask{Queue: "q", UniqueKey: "order-1"})[0], m.session("q")
		l := m.leaseNext(session)
		lease := fmt.Sprintf(`"task_id":%q,"token":"%d"`, id, l.GetToken())
		m.json("POST", "/v1/journals:write", `{"writes":[{`+lease+`,"kind":"step","name":"ask","value_json":{"n":9007199254740993}},`+
			`{`+lease+`,"kind":"signal","name":"approval","seconds":3600}]}`)
		exchange := fmt.Sprintf("/v1/sessions/%d:exchange", session)
		m.json("POST", exchange, `{"outcomes":[{`+lease+`,"suspended":{}}]}`)
		m.json("POST", "/v1/tasks/"+id+":signal", `{"name":"approve"}`)
		if _, text := m.call("GET", "/v1/tasks/"+id+":explain", ""); !strings.Contains(text, `is waiting for signal \"approval\" until`) ||
			!strings.Contains(text, `it has received signal \"approve\", which it is not waiting for`) {
			t.Errorf("explanation: %s", text)
		}
		signal := `{"queue":"q","unique_key":"order-1","name":"approval","payload_json":true}`
		if first, second := m.json("POST", "/v1/tasks:signal", signal), m.json("POST", "/v1/tasks:signal", signal); first["duplicate"] != false ||
			second["duplicate"] != true || first["task_id"] != id {
			t.Errorf("signals: %v, %v", first, second)
		}
		_, text := m.call("POST", exchange, `{"max_tasks":1}`)
		for _, value := range []string{"eyJuIjo5MDA3MTk5MjU0NzQwOTkzfQ==", "dHJ1ZQ=="} {
			if !strings.Contains(text, value) {
				t.Errorf("the lease lacks the value %s: %s", value, text)
			}
		}

		m.cancelAll(id)
		if out := m.json("POST", "/v1/tasks/"+id+":signal", `{"name":"approval"}`); out["duplicate"] != true {
			t.Errorf("duplicate after the end: %v", out)
		}
		if code, text := m.call("POST", "/v1/tasks/"+id+":signal", `{"name":"other"}`); code == 200 || !strings.Contains(text, "signal_too_late") {
			t.Errorf("new signal after the end: %d %s", code, text)
		}
	})
}

func TestLargeValuesAreEvictedAndReloaded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(n *raftfsm.Config, _ *Config) { n.Checkpoints.PayloadBudget = 1 })
		large := func(c byte) []byte { return bytes.Repeat([]byte{c}, 1<<20) }
		id, session := m.enqueue(&pb.NewTask{Queue: "q", Payload: large('p')})[0], m.session("q")
		l := m.leaseNext(session)
		m.record(l, stepOf("medium", large('m')[:1000]), stepOf("large", large('s')),
			&pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "child", Child: &pb.NewTask{Queue: "q", Payload: large('c')}})
		m.suspendAll(l)
		child := m.leaseNext(session)
		m.completeWith(child, large('r'))
		m.until("all values are evicted", func() (evicted bool) {
			m.node.Machine(func(machine *task.Machine) {
				parsed, _ := task.ParseID(id)
				page, _ := machine.Journal(parsed, 0, 1<<30)
				evicted = page.Entries[0].OnDisk && page.Entries[1].OnDisk && page.Entries[2].OnDisk
			})
			return evicted
		})

		l = m.leaseNext(session)
		entries := l.GetJournal().GetEntries()
		for more := l.GetJournal().GetMore(); more; {
			out, err := m.steps().ReadJournal(m.ctx(), &pb.ReadJournalRequest{TaskId: id, Token: l.GetToken(), After: uint32(len(entries))})
			m.check(err)
			entries, more = append(entries, out.GetJournal().GetEntries()...), out.GetJournal().GetMore()
		}
		entries = append(entries, m.record(l, stepOf("large", nil))...)
		for i, want := range [][]byte{large('m')[:1000], large('s'), large('r'), large('s')} {
			if !bytes.Equal(entries[i].GetValue(), want) {
				t.Errorf("entry %d has %d bytes", i, len(entries[i].GetValue()))
			}
		}
		if !bytes.Equal(l.GetPayload(), large('p')) || !bytes.Equal(m.get(child.GetId()).GetResult(), large('r')) {
			t.Error("the payload or the child's result has changed")
		}
		if r := m.importTasks(&pb.ImportTasksRequest{Tasks: []*pb.Task{m.get(id)}}); !strings.Contains(r[0].GetError().GetMessage(), "only 1 of its 3") {
			t.Errorf("import of a partial journal: %v", r)
		}

		m.completeWith(l, nil)
		_, err := m.steps().RetryFromStep(m.ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "child"})
		if !strings.Contains(fmt.Sprint(err), "does not keep the value") {
			t.Errorf("retry without the values: %v", err)
		}
	})
}

func TestLargeValuesAndStepsWaitForTheUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(n *raftfsm.Config, _ *Config) { n.SupportedLevel = 4 })
		large := make([]byte, 1<<20)
		if _, err := m.tasks.Enqueue(m.ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: large}}}); !strings.Contains(fmt.Sprint(err), "upgraded") {
			t.Errorf("large payload: %v", err)
		}
		batch := m.createBatch(&pb.CreateBatchRequest{}).GetId()
		m.enqueue(&pb.NewTask{Queue: "q", BatchId: batch, AddedBy: &pb.BatchMember{TaskId: missingID, Token: 1}})
		l := m.leaseNext(m.session("q"))
		if _, err := m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken(), Result: large}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("large result: %v, want InvalidArgument", err)
		}
		write := &pb.JournalWrite{TaskId: l.GetId(), Token: l.GetToken(), Kind: pb.JournalEntry_step, Name: "a"}
		if _, err := m.steps().WriteJournal(m.ctx(), &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{write}}); status.Code(err) != codes.Unavailable {
			t.Errorf("step: %v, want Unavailable", err)
		}
	})
}

func TestExportAndImportKeepTheJournal(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id, session := m.enqueue(&pb.NewTask{Queue: "q"})[0], m.session("q")
		l := m.leaseNext(session)
		child := m.record(l, stepOf("a", make([]byte, 1000)), &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "go", Seconds: 3600},
			&pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "c", Child: &pb.NewTask{Queue: "children"}})[2].GetChildId()
		m.suspendAll(l)
		list, err := m.tasks.ListTasks(m.ctx(), &pb.ListTasksRequest{Where: "priority == 5"})
		m.check(err)
		m.delete(id, child)
		for _, r := range m.importTasks(&pb.ImportTasksRequest{Tasks: list.GetTasks()}) {
			if r.GetError() != nil {
				t.Fatal(r)
			}
		}
		m.completeWith(m.leaseNext(m.session("children")), []byte("result"))
		entries := m.leaseNext(session).GetJournal().GetEntries()
		if len(entries) != 3 || len(entries[0].GetValue()) != 1000 || entries[1].GetDeadline() == nil || string(entries[2].GetValue()) != "result" {
			t.Errorf("journal after the import: %v", entries)
		}
	})
}

func TestImportUnderNewIDsKeepsChildren(t *testing.T) {
	simulate(t, func(t *testing.T) {
		from := start(t)
		from.enqueue(&pb.NewTask{Queue: "q"})
		l := from.leaseNext(from.session("q"))
		spawn := func(name string) *pb.JournalWrite {
			return &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: name, Child: &pb.NewTask{Queue: "children"}}
		}
		from.record(l, spawn("new ID"), spawn("same ID"))
		from.suspendAll(l)
		list, err := from.tasks.ListTasks(from.ctx(), &pb.ListTasksRequest{Where: "priority == 5"})
		from.check(err)
		parent, children := list.GetTasks()[0], list.GetTasks()[1:]

		m := start(t)
		m.enqueue(&pb.NewTask{Queue: "other"}, &pb.NewTask{Queue: "other"})
		m.importTasks(&pb.ImportTasksRequest{Tasks: []*pb.Task{parent}})
		m.importTasks(&pb.ImportTasksRequest{
			Tasks: children, Parents: []*pb.ImportTasksRequest_Parent{{Id: parent.GetId(), EnqueuedAt: parent.GetEnqueuedAt()}},
		})
		session, worker := m.session("q"), m.session("children")
		m.suspendAll(m.leaseNext(session))
		for range children {
			m.completeWith(m.leaseNext(worker), []byte("result"))
		}
		entries := m.leaseNext(session).GetJournal().GetEntries()
		if len(entries) != 2 || string(entries[0].GetValue()) != "result" || string(entries[1].GetValue()) != "result" {
			t.Errorf("journal after the import: %v", entries)
		}
	})
}

func TestRetryOfAFinishedTaskFromAStep(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id, session := m.enqueue(&pb.NewTask{Queue: "q"})[0], m.session("q")
		l := m.leaseNext(session)
		m.record(l, stepOf("charge", []byte("1")), stepOf("mail", []byte("2")))
		m.completeWith(l, nil)
		if _, err := m.steps().RetryFromStep(m.ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "typo"}); status.Code(err) != codes.NotFound {
			t.Errorf("unknown step: %v, want NotFound", err)
		}
		for range 2 {
			m.must(m.steps().RetryFromStep(m.ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "mail", RequestId: "once"}))
		}
		again := m.lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 5})
		if len(again) != 1 || again[0].GetJournal().GetTotal() != 1 || string(again[0].GetJournal().GetEntries()[0].GetValue()) != "1" {
			t.Errorf("the new task: %v", again)
		}
	})
}

func TestStepsAndRoles(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		m := group[0]
		admin := withToken(m.ctx(), root)
		secret := map[string]string{}
		for _, role := range []string{"worker", "viewer", "producer"} {
			token, err := pb.NewAccessServiceClient(m.conn).CreateToken(admin, &pb.CreateTokenRequest{
				Name: role, Grants: []*pb.Grant{{Role: role, Queues: []string{"own"}}},
			})
			m.check(err)
			secret[role] = token.GetSecret()
		}
		leases := map[string]*pb.LeasedTask{}
		for _, queue := range []string{"own", "foreign"} {
			_, _ = m.tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue, UniqueKey: "k"}}})
			s, _ := m.workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: queue}}}})
			out, err := m.workers.Lease(admin, &pb.LeaseRequest{SessionId: s.GetSessionId()})
			m.check(err)
			leases[queue] = out.GetTasks()[0]
		}
		own, foreign := leases["own"], leases["foreign"]
		out, err := m.steps().WriteJournal(withToken(m.ctx(), secret["worker"]), &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{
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
		if _, err := m.steps().ReadJournal(withToken(m.ctx(), secret["worker"]), read); status.Code(err) != codes.NotFound {
			t.Errorf("foreign journal: %v, want NotFound", err)
		}

		viewer := withToken(m.ctx(), secret["viewer"])
		steps, _ := m.steps().ListSteps(viewer, &pb.ListStepsRequest{TaskId: own.GetId()})
		got, _ := m.tasks.GetTask(viewer, &pb.GetTaskRequest{Id: own.GetId()})
		for _, j := range []*pb.Journal{steps.GetJournal(), got.GetTask().GetJournal()} {
			if len(j.GetEntries()) != 2 || strings.Contains(j.String(), "secret") {
				t.Errorf("a viewer sees %v", j)
			}
		}
		for req, want := range map[*pb.SignalTaskRequest]codes.Code{
			{TaskId: own.GetId(), Name: "s"}: codes.OK, {Queue: "own", UniqueKey: "k", Name: "s"}: codes.OK,
			{TaskId: foreign.GetId(), Name: "s"}: codes.PermissionDenied, {Queue: "foreign", UniqueKey: "k", Name: "s"}: codes.PermissionDenied,
		} {
			if _, err := m.steps().SignalTask(withToken(m.ctx(), secret["producer"]), req); status.Code(err) != want {
				t.Errorf("signal %v: %v, want %s", req, err, want)
			}
		}
	})
}
