package rpc

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// following records entries as a worker that confirms failures.
func (m *member) following(l *pb.LeasedTask, writes ...*pb.JournalWrite) []*pb.JournalEntry {
	m.t.Helper()
	for _, w := range writes {
		w.ConfirmsFailures = true
	}
	return m.record(l, writes...)
}

func failureOf(name string, reopen pb.JournalWrite_Reopen) *pb.JournalWrite {
	return &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: name, Error: "declined", ErrorDetail: []byte(`{"code":402}`), Reopen: reopen}
}

// expectCall sends an HTTP request, and checks that the response has each of the texts.
func (m *member) expectCall(method, path, body string, want ...string) {
	m.t.Helper()
	_, got := m.call(method, path, body)
	for _, text := range want {
		if !strings.Contains(got, text) {
			m.t.Errorf("%s %s %s: got %s, want it to contain %s", method, path, body, got, text)
		}
	}
}

func (m *member) expectWrite(l *pb.LeasedTask, fields string, want ...string) {
	m.t.Helper()
	m.expectCall("POST", "/v1/journals:write",
		fmt.Sprintf(`{"writes":[{"task_id":%q,"token":"%d","confirms_failures":true,%s}]}`, l.GetId(), l.GetToken(), fields), want...)
}

func (m *member) retryOne(id string) *pb.TaskResult {
	m.t.Helper()
	out, err := m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{id}})
	m.check(err)
	return out.GetResults()[0]
}

func TestMailboxOverHTTP(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		send := func(id string, want ...string) {
			m.expectCall("POST", "/v1/tasks:signal",
				`{"queue":"q","unique_key":"cart","name":"add \"x\"","payload_json":`+id+`,"message_id":"`+id+`","start":{"kind":"cart"}}`, want...)
		}
		send("1", `"started":true`)
		send("1", `"duplicate":true`)
		session := m.session("q")
		l := m.leaseNext(session)
		if l.GetFeatureLevel() < 6 || l.GetKind() != "cart" || len(l.GetJournal().GetEntries()) != 0 {
			t.Fatalf("got the lease %v, want a cart at level 6 without entries", l)
		}
		m.expectCall("GET", fmt.Sprintf("/v1/journals/%s?token=%d", l.GetId(), l.GetToken()), "", `"entries":[]`)
		m.expectCall("GET", "/v1/tasks/"+l.GetId()+":explain", "", "has 1 message that its handler has not received", `"unreceived":1`)
		m.expectWrite(l, `"kind":"signal","name":"m1","mailbox":"add \"x\""`, `"value":"MQ=="`)
		entries := m.following(l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "m2", Mailbox: `add "x"`},
			&pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "idle", Seconds: 3600})
		race := fmt.Sprintf(`"kind":"race","name":"next","candidates":[%d,%d]`, entries[0].GetNumber(), entries[1].GetNumber())
		m.expectWrite(l, race, `"state":"pending"`)
		m.suspendAll(l)

		for _, req := range []*pb.ListTasksRequest{
			{WaitingFor: `add "x"`}, {WaitingFor: `add "x"`, Where: `kind == "cart" // comment`},
			{Where: `waiting_for.exists(n, n.startsWith("add"))`},
		} {
			out, err := m.tasks.ListTasks(m.ctx(), req)
			if len(out.GetTasks()) != 1 || !slices.Equal(out.GetTasks()[0].GetWaitingFor(), []string{`add "x"`}) {
				t.Errorf("list %v: got %v, %v, want the cart", req, out, err)
			}
		}
		if out, err := m.tasks.ListTasks(m.ctx(), &pb.ListTasksRequest{WaitingFor: "m2"}); err != nil || len(out.GetTasks()) != 0 {
			t.Errorf("got %v, %v, want no task that waits for m2", out, err)
		}

		send("2", `"duplicate":false`)
		l = m.leaseNext(session)
		m.expectWrite(l, race, `"value":"Mg=="`, `"state":"cancelled"`)
		m.expectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"other","message_id":"3"}`, `"duplicate":false`)
		m.completeWith(l, nil)
		m.expectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"other","message_id":"3"}`, "signal_too_late")
		m.expectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"add \"x\"","message_id":"2"}`, `"duplicate":true`)
	})
}

func TestInvalidUsesOfTheStepRules(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(&pb.NewTask{Queue: "q"})
		l := m.leaseNext(m.session("q"))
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
			m.expectWrite(l, fields, want)
		}
		m.expectWrite(l, `"kind":"step","name":"a","error":"no","error_detail":"`+strings.Repeat("AAAA", 6000)+`"`, "error_detail")
		m.expectCall("POST", "/v1/tasks/"+l.GetId()+":signal", `{"name":"a","start":{}}`, "start requires queue and unique_key")
		m.expectCall("POST", "/v1/tasks:cancel", `{"ids":["`+l.GetId()+`"],"grace_seconds":-1}`, "grace_seconds")
	})
}

func TestOnlyStepTakesTheResultOfARepairedChild(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id, session := m.enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0], m.session("q")
		l := m.leaseNext(session)
		child := m.following(l, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "ship", Child: &pb.NewTask{Queue: "q", MaxAttempts: 1}})[0]
		m.suspendAll(l)
		m.failWith(m.leaseNext(session), "no truck")
		l = m.leaseNext(session)
		m.following(l, &pb.JournalWrite{Confirm: []uint32{child.GetNumber()}}, stepOf("notify", nil))
		m.failWith(l, "no truck")
		m.expectCall("GET", "/v1/tasks/"+id+":explain", "",
			`a retry replays the failure of \"ship\", because the handler continued with \"notify\"`, `task retry `+id+` --only-step \"ship\"`)

		m.retryOne(child.GetChildId())
		m.completeWith(m.leaseNext(session), []byte("shipped"))
		m.must(m.steps().RetryFromStep(m.ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "ship", Only: true}))
		if entries := m.leaseNext(session).GetJournal().GetEntries(); len(entries) != 2 || string(entries[0].GetValue()) != "shipped" {
			t.Errorf("got the journal %v, want the child's result and the later step", entries)
		}
	})
}

func TestRetryOfACancelledTask(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		session := m.session("q")
		begin := func(value []byte) *pb.LeasedTask {
			m.enqueue(&pb.NewTask{Queue: "q"})
			l := m.leaseNext(session)
			m.following(l, stepOf("pay", value))
			return l
		}
		l := begin([]byte("paid"))
		m.cancelAll(l.GetId())
		m.retryOne(l.GetId())
		if again := m.leaseNext(session); again.GetKeyPrefix() != l.GetId() || again.GetJournal().GetTotal() != 1 {
			t.Errorf("got the rerun %v, want the step and the keys of task %s", again, l.GetId())
		}

		l = begin(make([]byte, 1000))
		m.cancelAll(l.GetId())
		if got := m.retryOne(l.GetId()).GetError().GetReason(); got != "value_not_kept" {
			t.Errorf("got %q, want value_not_kept", got)
		}

		l = begin(nil)
		m.expectCall("POST", "/v1/tasks:cancel", `{"ids":["`+l.GetId()+`"],"grace_seconds":3600}`)
		m.expectCall("GET", "/v1/tasks/"+l.GetId()+":explain", "", "is being cancelled")
		m.expectWrite(l, `"kind":"step","name":"pack"`, `"cancel_requested":true`)
		m.expectWrite(l, `"kind":"step","name":"ship","interrupt":true`, `"interrupted":true`, `"cancel_requested":false`)
		m.following(l, stepOf("refund", nil))
		m.completeWith(l, nil)
		m.completeWith(l, nil) // a retry is acknowledged
		state, got := m.get(l.GetId()).GetState(), m.retryOne(l.GetId()).GetError().GetReason()
		if state != pb.Task_cancelled || got != "compensated" {
			t.Errorf("got %v and %q, want cancelled and compensated", state, got)
		}
	})
}

func TestRetryFinishesACompensation(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		session := m.session("q")
		id := m.enqueue(&pb.NewTask{Queue: "q"})[0]
		l := m.leaseNext(session)
		m.expectCall("POST", "/v1/tasks:cancel", `{"ids":["`+id+`"],"grace_seconds":3600}`)
		m.expectWrite(l, `"kind":"step","name":"ship","interrupt":true`, `"interrupted":true`)
		m.following(l, stepOf("refund", nil))
		m.cancelAll(id)
		m.expectCall("GET", "/v1/tasks/"+id+":explain", "", "compensation_unfinished")

		if err := m.retryOne(id).GetError(); err != nil {
			t.Fatalf("got %v, want a retry", err)
		}
		l = m.leaseNext(session)
		if entries := l.GetJournal().GetEntries(); len(entries) != 2 || !entries[0].GetInterrupted() {
			t.Fatalf("got the journal %v, want the interruption and the refund", entries)
		}
		m.completeWith(l, nil)
		state, got := m.get(l.GetId()).GetState(), m.retryOne(l.GetId()).GetError().GetReason()
		if state != pb.Task_cancelled || got != "compensated" {
			t.Errorf("got %v and %q, want cancelled and compensated", state, got)
		}
	})
}

// TestExportAndImportKeepTheStepRules imports a task with every new kind of data, through the export format, where its ID is taken.
func TestExportAndImportKeepTheStepRules(t *testing.T) {
	simulate(t, func(t *testing.T) {
		from, to := start(t, idsFromOne), start(t, idsFromOne)
		id := from.enqueue(&pb.NewTask{Queue: "q"})[0]
		to.enqueue(&pb.NewTask{Queue: "other"})
		l := from.leaseNext(from.session("q"))
		send := func(m *member, id, message string, want string) {
			m.expectCall("POST", "/v1/tasks/"+id+":signal", `{"name":"chat","payload_json":1,"message_id":"`+message+`"}`, want)
		}
		send(from, id, "1", `"duplicate":false`)
		send(from, id, "2", `"duplicate":false`)
		entries := from.following(l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "m", Mailbox: "chat"},
			&pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "s", Mailbox: "stop"},
			failureOf("a", pb.JournalWrite_never), failureOf("b", pb.JournalWrite_by_retry), failureOf("c", pb.JournalWrite_by_operator))
		from.following(l,
			&pb.JournalWrite{Kind: pb.JournalEntry_checkpoint, Name: "n", Forget: []uint32{entries[0].GetNumber()}, ForgetPrefix: "m"},
			&pb.JournalWrite{Kind: pb.JournalEntry_race, Name: "r", Candidates: []uint32{entries[1].GetNumber()}, Keep: true})
		failure := &pb.FailRequest{TaskId: id, Token: l.GetToken(), Failure: &pb.Failure{Message: "no"}}
		from.must(from.workers.Fail(from.ctx(), failure))
		from.expectCall("POST", "/v1/tasks:cancel", `{"ids":["`+id+`"],"grace_seconds":3600}`)

		want := from.get(id)
		if b := want.GetJournal().GetEntries()[3]; !b.GetReopened() || b.GetError() != "declined" || string(b.GetErrorDetail()) != `{"code":402}` {
			t.Fatalf("got %v, want the reopened failure with its detail", b)
		}
		to.importTasks(&pb.ImportTasksRequest{Tasks: []*pb.Task{want}})
		l = to.leaseNext(to.session("q"))
		got := to.get(l.GetId())
		if l.GetId() == id || l.GetKeyPrefix() != id || !l.GetCancelRequested() || !proto.Equal(got.GetCancelAt(), want.GetCancelAt()) {
			t.Errorf("got the lease %v, want a new ID with the keys of task %s and its cancellation", l, id)
		}
		if !proto.Equal(got.GetJournal(), want.GetJournal()) {
			t.Errorf("got the journal %v, want %v", got.GetJournal(), want.GetJournal())
		}
		send(to, l.GetId(), "1", `"duplicate":true`)
	})
}
