package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// following records entries as a worker that confirms failures.
func following(m *rpctest.Member, l *pb.LeasedTask, writes ...*pb.JournalWrite) []*pb.JournalEntry {
	m.T.Helper()
	for _, w := range writes {
		w.ConfirmsFailures = true
	}
	return m.Record(l, writes...)
}

func failureOf(name string, reopen pb.JournalWrite_Reopen) *pb.JournalWrite {
	return &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: name, Error: "declined", ErrorDetail: []byte(`{"code":402}`), Reopen: reopen}
}

func retryOne(m *rpctest.Member, id string) *pb.TaskResult {
	m.T.Helper()
	out, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{id}})
	m.Check(err)
	return out.GetResults()[0]
}

func TestMailboxOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		send := func(id string, want ...string) {
			m.ExpectCall("POST", "/v1/tasks:signal",
				`{"queue":"q","unique_key":"cart","name":"add \"x\"","payload_json":`+id+`,"message_id":"`+id+`","start":{"kind":"cart"}}`, want...)
		}
		send("1", `"started":true`)
		send("1", `"duplicate":true`)
		session := m.Session("q")
		l := m.LeaseNext(session)
		if l.GetFeatureLevel() < 6 || l.GetKind() != "cart" || len(l.GetJournal().GetEntries()) != 0 {
			t.Fatalf("got the lease %v, want a cart at level 6 without entries", l)
		}
		m.ExpectCall("GET", fmt.Sprintf("/v1/journals/%s?token=%d", l.GetId(), l.GetToken()), "", `"entries":[]`)
		m.ExpectCall("GET", "/v1/tasks/"+l.GetId()+":explain", "", "has 1 message that its handler has not received", `"unreceived":1`)
		m.ExpectWrite(l, `"kind":"signal","name":"m1","mailbox":"add \"x\""`, `"value":"MQ=="`)
		entries := following(m, l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "m2", Mailbox: `add "x"`},
			&pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "idle", Seconds: 3600})
		race := fmt.Sprintf(`"kind":"race","name":"next","candidates":[%d,%d]`, entries[0].GetNumber(), entries[1].GetNumber())
		m.ExpectWrite(l, race, `"state":"pending"`)
		suspendAll(m, l)

		for _, req := range []*pb.ListTasksRequest{
			{WaitingFor: `add "x"`}, {WaitingFor: `add "x"`, Where: `kind == "cart" // comment`},
			{Where: `waiting_for.exists(n, n.startsWith("add"))`},
		} {
			out, err := m.Tasks.ListTasks(m.Ctx(), req)
			if len(out.GetTasks()) != 1 || !slices.Equal(out.GetTasks()[0].GetWaitingFor(), []string{`add "x"`}) {
				t.Errorf("list %v: got %v, %v, want the cart", req, out, err)
			}
		}
		if out, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{WaitingFor: "m2"}); err != nil || len(out.GetTasks()) != 0 {
			t.Errorf("got %v, %v, want no task that waits for m2", out, err)
		}

		send("2", `"duplicate":false`)
		l = m.LeaseNext(session)
		m.ExpectWrite(l, race, `"value":"Mg=="`, `"state":"cancelled"`)
		m.ExpectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"other","message_id":"3"}`, `"duplicate":false`)
		m.CompleteWith(l, nil)
		m.ExpectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"other","message_id":"3"}`, "signal_too_late")
		m.ExpectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"add \"x\"","message_id":"2"}`, `"duplicate":true`)
	})
}

func TestInvalidUsesOfTheStepRules(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "q"})
		l := m.LeaseNext(m.Session("q"))
		for fields, want := range map[string]string{
			`"kind":"message","name":"a"`:                                          "cannot write a message",
			`"kind":"step","name":"a","reopen":"by_retry"`:                         "apply only to a step with an error",
			`"kind":"race","name":"a"`:                                             "candidates is required",
			`"kind":"race","name":"a","candidates":[7]`:                            "candidates must be numbers of",
			`"kind":"sleep","name":"a","mailbox":"m"`:                              "mailbox applies only to a signal",
			`"kind":"sleep","name":"a","interrupt":true`:                           "interrupt applies only to a step",
			`"kind":"sleep","name":"a","seconds":1,"until":"2030-01-01T00:00:00Z"`: "until applies only to a sleep without seconds",
			`"kind":"sleep","name":"past","until":"1960-01-01T00:00:00Z"`:          `"state":"done"`,
		} {
			m.ExpectWrite(l, fields, want)
		}
		m.ExpectWrite(l, `"kind":"step","name":"a","error":"no","error_detail":"`+strings.Repeat("AAAA", 6000)+`"`, "error_detail")
		m.ExpectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"a","start":{}}`, "start requires queue and unique_key")
		m.ExpectCall("POST", "/v1/tasks:cancel", `{"ids":["`+l.GetId()+`"],"grace_seconds":-1}`, "grace_seconds")
	})
}

func TestOnlyStepTakesTheResultOfARepairedChild(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, session := m.Enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0], m.Session("q")
		l := m.LeaseNext(session)
		child := following(m, l, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "ship", Child: &pb.NewTask{Queue: "q", MaxAttempts: 1}})[0]
		suspendAll(m, l)
		m.FailWith(m.LeaseNext(session), "no truck")
		l = m.LeaseNext(session)
		following(m, l, &pb.JournalWrite{Confirm: []uint32{child.GetNumber()}}, rpctest.StepOf("notify", nil))
		m.FailWith(l, "no truck")
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "",
			`a retry replays the failure of \"ship\", because the handler continued with \"notify\"`, `task retry `+id+` --only-step ship`)

		retryOne(m, child.GetChildId())
		m.CompleteWith(m.LeaseNext(session), []byte("shipped"))
		m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "ship", Only: true}))
		if entries := m.LeaseNext(session).GetJournal().GetEntries(); len(entries) != 2 || string(entries[0].GetValue()) != "shipped" {
			t.Errorf("got the journal %v, want the child's result and the later step", entries)
		}
	})
}

func TestRetryOfACancelledTask(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		begin := func(value []byte) *pb.LeasedTask {
			m.Enqueue(&pb.NewTask{Queue: "q"})
			l := m.LeaseNext(session)
			following(m, l, rpctest.StepOf("pay", value))
			return l
		}
		l := begin([]byte("paid"))
		m.CancelAll(l.GetId())
		retryOne(m, l.GetId())
		if again := m.LeaseNext(session); again.GetKeyPrefix() != l.GetId() || again.GetJournal().GetTotal() != 1 {
			t.Errorf("got the rerun %v, want the step and the keys of task %s", again, l.GetId())
		}

		l = begin(make([]byte, 1000))
		m.CancelAll(l.GetId())
		if got := retryOne(m, l.GetId()).GetError().GetReason(); got != "value_not_kept" {
			t.Errorf("got %q, want value_not_kept", got)
		}

		l = begin(nil)
		m.ExpectCall("POST", "/v1/tasks:cancel", `{"ids":["`+l.GetId()+`"],"grace_seconds":3600}`)
		m.ExpectCall("GET", "/v1/tasks/"+l.GetId()+":explain", "", "is being cancelled")
		m.ExpectWrite(l, `"kind":"step","name":"pack"`, `"cancel_requested":true`)
		m.ExpectWrite(l, `"kind":"step","name":"ship","interrupt":true`, `"interrupted":true`, `"cancel_requested":false`)
		following(m, l, rpctest.StepOf("refund", nil))
		m.CompleteWith(l, nil)
		m.CompleteWith(l, nil) // a retry is acknowledged
		state, got := m.Get(l.GetId()).GetState(), retryOne(m, l.GetId()).GetError().GetReason()
		if state != pb.Task_cancelled || got != "compensated" {
			t.Errorf("got %v and %q, want cancelled and compensated", state, got)
		}
	})
}

func TestRetryFinishesACompensation(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		l := m.LeaseNext(session)
		m.ExpectCall("POST", "/v1/tasks:cancel", `{"ids":["`+id+`"],"grace_seconds":3600}`)
		m.ExpectWrite(l, `"kind":"step","name":"ship","interrupt":true`, `"interrupted":true`)
		following(m, l, rpctest.StepOf("refund", nil))
		m.CancelAll(id)
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", "compensation_unfinished")

		if err := retryOne(m, id).GetError(); err != nil {
			t.Fatalf("got %v, want a retry", err)
		}
		l = m.LeaseNext(session)
		if entries := l.GetJournal().GetEntries(); len(entries) != 2 || !entries[0].GetInterrupted() {
			t.Fatalf("got the journal %v, want the interruption and the refund", entries)
		}
		m.CompleteWith(l, nil)
		state, got := m.Get(l.GetId()).GetState(), retryOne(m, l.GetId()).GetError().GetReason()
		if state != pb.Task_cancelled || got != "compensated" {
			t.Errorf("got %v and %q, want cancelled and compensated", state, got)
		}
	})
}

// TestExportAndImportKeepTheStepRules imports a task with every new kind of data, through the export format, where its ID is taken.
func TestExportAndImportKeepTheStepRules(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		from, to := servertest.Start(t, rpctest.WithIDsFromOne), servertest.Start(t, rpctest.WithIDsFromOne)
		id := from.Enqueue(&pb.NewTask{Queue: "q"})[0]
		to.Enqueue(&pb.NewTask{Queue: "other"})
		l := from.LeaseNext(from.Session("q"))
		send := func(m *rpctest.Member, id, message string, want string) {
			m.ExpectCall("POST", "/v1/tasks/"+id+":signal", `{"name":"chat","payload_json":1,"message_id":"`+message+`"}`, want)
		}
		send(from, id, "1", `"duplicate":false`)
		send(from, id, "2", `"duplicate":false`)
		entries := following(from, l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "m", Mailbox: "chat"},
			&pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "s", Mailbox: "stop"},
			failureOf("a", pb.JournalWrite_never), failureOf("b", pb.JournalWrite_by_retry), failureOf("c", pb.JournalWrite_by_operator))
		following(from, l,
			&pb.JournalWrite{Kind: pb.JournalEntry_checkpoint, Name: "n", Forget: []uint32{entries[0].GetNumber()}, ForgetPrefix: "m"},
			&pb.JournalWrite{Kind: pb.JournalEntry_race, Name: "r", Candidates: []uint32{entries[1].GetNumber()}, Keep: true})
		failure := &pb.FailRequest{TaskId: id, Token: l.GetToken(), Failure: &pb.Failure{Message: "no"}}
		from.Must(from.Workers.Fail(from.Ctx(), failure))
		from.ExpectCall("POST", "/v1/tasks:cancel", `{"ids":["`+id+`"],"grace_seconds":3600}`)

		want := from.Get(id)
		if b := want.GetJournal().GetEntries()[3]; !b.GetReopened() || b.GetError() != "declined" || string(b.GetErrorDetail()) != `{"code":402}` {
			t.Fatalf("got %v, want the reopened failure with its detail", b)
		}
		to.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{want}})
		l = to.LeaseNext(to.Session("q"))
		got := to.Get(l.GetId())
		if l.GetId() == id || l.GetKeyPrefix() != id || !l.GetCancelRequested() || !proto.Equal(got.GetCancelAt(), want.GetCancelAt()) {
			t.Errorf("got the lease %v, want a new ID with the keys of task %s and its cancellation", l, id)
		}
		if !proto.Equal(got.GetJournal(), want.GetJournal()) {
			t.Errorf("got the journal %v, want %v", got.GetJournal(), want.GetJournal())
		}
		send(to, l.GetId(), "1", `"duplicate":true`)
	})
}
