package tasks_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	price      = `"9.99"`
	priceTypes = `{"":"decimal"}`
)

func completeWithTypes(m *rpctest.Member, l *pb.LeasedTask, result string) {
	m.T.Helper()
	req := &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken(), Result: []byte(result), ResultTypes: []byte(priceTypes)}
	m.Must(m.Workers.Complete(m.Ctx(), req))
}

func wantTyped(t *testing.T, reader string, result, types []byte, want string) {
	t.Helper()
	if string(result) != want || string(types) != priceTypes {
		t.Errorf("%s got the result %.40q with the types %q", reader, result, types)
	}
}

func TestResultTypesReachDependents(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		parent := m.LeaseNew(session)
		dependent := &pb.NewTask{Queue: "q", DependsOn: []string{parent.GetId()}}
		runDependent := func(reader string) string {
			l := m.LeaseNext(session)
			outcome := l.GetRelated().GetParents()[0]
			wantTyped(t, reader, outcome.GetResult(), outcome.GetResultTypes(), price)
			m.CompleteWith(l, nil)
			return l.GetId()
		}

		wait := m.WaitFor(&pb.WaitTaskRequest{Id: parent.GetId()})
		m.Enqueue(dependent)
		completeWithTypes(m, parent, price)
		runDependent("a task that waited")
		m.Enqueue(dependent)
		late := runDependent("a later task")
		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{late}, UnfinishedOnly: new(false)}))
		runDependent("its copy")

		waited := (<-wait).GetTask()
		wantTyped(t, "a wait", waited.GetResult(), waited.GetResultTypes(), price)
		m.ExpectCall("GET", "/v1/tasks/"+parent.GetId(), "", `"result_json":`+price)
		for _, path := range []string{parent.GetId() + "?omit_payload=true", late} {
			if _, got := m.Call("GET", "/v1/tasks/"+path, ""); strings.Contains(got, "result_types") {
				t.Errorf("%s: got %s", path, got)
			}
		}
	})
}

func TestResultTypesReachTheSpawner(t *testing.T) {
	for name, result := range map[string]string{"inline": price, "external": `"` + strings.Repeat("9", 100_000) + `"`} {
		t.Run(name, func(t *testing.T) { testTypesOfChildren(t, result) })
	}
}

func testTypesOfChildren(t *testing.T, result string) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		own, children := m.Session("q"), m.Session("children")
		check := func(reader string, entry *pb.JournalEntry) {
			wantTyped(t, reader, entry.GetValue(), entry.GetValueTypes(), result)
			if int(entry.GetValueBytes()) != len(result) {
				t.Errorf("%s got value_bytes %d", reader, entry.GetValueBytes())
			}
		}
		parent := m.LeaseNew(own)
		m.Record(parent, rpctest.ChildIn("children", "quote"), rpctest.ChildIn("children", "repaired"))
		completeWithTypes(m, m.LeaseNext(children), result)
		failed := m.LeaseNext(children)
		m.Kill(failed, "down")
		handled := rpctest.StepOf("went on", nil)
		handled.Confirm = []uint32{2}
		m.Record(parent, handled)
		m.Kill(parent, "down")

		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{failed.GetId()}}))
		completeWithTypes(m, m.LeaseNext(children), result)
		m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: parent.GetId(), Name: "repaired", Only: true}))
		exported := m.Get(parent.GetId())
		check("the parent", exported.GetJournal().GetEntries()[0])
		check("the repaired parent", exported.GetJournal().GetEntries()[1])

		m.Delete(parent.GetId())
		if err := m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{exported}})[0].GetError(); err != nil {
			t.Fatal(err)
		}
		imported := m.LeaseNext(own)
		check("the imported parent", m.Get(imported.GetId()).GetJournal().GetEntries()[0])

		m.Record(imported, rpctest.StepOf("last", nil))
		m.CancelAll(imported.GetId())
		m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: imported.GetId(), Name: "last"}))
		if entry := m.Get(m.LeaseNext(own).GetId()).GetJournal().GetEntries()[0]; !entry.GetValueOmitted() {
			check("the parent's copy", entry)
		}
	})
}

func TestInvalidResultTypesLeaveTheLease(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		released := &pb.Outcome{TaskId: l.GetId(), Token: l.GetToken(), Result: &pb.Outcome_Released{Released: true}}
		for _, outcome := range []*pb.Outcome{rpctest.Completed(l, ""), rpctest.Completed(l, strings.Repeat("1", 1<<20)), released} {
			outcome.ResultTypes = []byte(priceTypes)
			refused := m.Exchange(&pb.ExchangeRequest{SessionId: session, Outcomes: []*pb.Outcome{outcome}}).GetRefused()
			if len(refused) != 1 || !strings.Contains(refused[0].GetStatus().GetMessage(), "result_types") {
				t.Errorf("got the refusals %v", refused)
			}
		}
		completeWithTypes(m, l, price)
	})
}

func TestErrorDetailStaysWithTheTask(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		fail := func(detail string) *pb.Task {
			l := m.LeaseNew(session)
			failure := &pb.Failure{Message: "KeyError", Permanent: true, Detail: []byte(detail)}
			m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: failure}))
			return m.Get(l.GetId())
		}
		const sealed = "\xffsealed"
		dead, tooLarge := fail(sealed), fail(strings.Repeat("x", task.MaxAttemptDetail+1))
		if e := tooLarge.GetErrors()[0]; e.Detail != nil || !e.GetDetailDropped() || dead.GetFingerprint() != tooLarge.GetFingerprint() {
			t.Errorf("got %v after %v", tooLarge, dead)
		}
		m.ExpectCall("GET", "/v1/tasks:search?text=sealed", "", `"tasks":[]`)
		if _, got := m.Call("GET", "/v1/tasks/"+dead.GetId()+"?omit_payload=true", ""); strings.Contains(got, "detail") {
			t.Errorf("without the payload, got %s", got)
		}

		m.Delete(dead.GetId())
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{dead}})
		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{dead.GetId()}}))
		completeWithTypes(m, m.LeaseNext(session), price)
		finished := m.Get(dead.GetId())
		wantTyped(t, "the history", finished.GetResult(), finished.GetResultTypes(), price)
		if got := finished.GetErrors()[0].GetDetail(); !bytes.Equal(got, []byte(sealed)) {
			t.Errorf("after an import and a completion, the detail is %q", got)
		}
	})
}

// A stream's outcome is refused alone, because it shares a command with others.
func TestNewFieldsAreRefusedBelowTheirLevel(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithSupportedLevel(task.MinLevel))
		l := m.LeaseNew(m.Session("q"))
		lease := fmt.Sprintf(`"token": "%d"`, l.GetToken())
		for path, body := range map[string]string{
			"/v1/tasks":                            `{"tasks": [{"queue": "q", "former_kinds": ["old"]}]}`,
			"/v1/tasks/" + l.GetId() + ":complete": `{` + lease + `, "result_json": 1, "result_types": "e30="}`,
			"/v1/tasks/" + l.GetId() + ":fail":     `{` + lease + `, "failure": {"detail": "e30="}}`,
		} {
			m.ExpectCall("POST", path, body, `"feature_level"`)
		}

		m.Enqueue(rpctest.Some(2, "streamed")...)
		w := m.Work(rpctest.Hello("streamed"), 2)
		w.Until(func() bool { return len(w.Tasks) == 2 })
		typed := rpctest.Completed(w.Tasks[0], price)
		typed.ResultTypes = []byte(priceTypes)
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{typed, rpctest.Completed(w.Tasks[1], price)}})
		w.Until(func() bool { return len(w.Acked)+len(w.Refused) == 2 })
		if len(w.Refused) != 1 || w.Refused[typed.GetToken()].GetReason() != "feature_level" {
			t.Errorf("got the refusals %v", w.Refused)
		}
	})
}
