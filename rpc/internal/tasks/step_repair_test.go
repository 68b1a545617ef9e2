package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func hourSleep(name string) *pb.JournalWrite {
	return &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: name, Seconds: 3600}
}

// backOff fails an attempt of the step "charge", and suspends the task for an hour, together with any other waits.
func backOff(m *rpctest.Member, l *pb.LeasedTask, attempt uint32, waits ...*pb.JournalWrite) {
	m.T.Helper()
	backoff := hourSleep("charge (retry)")
	backoff.Backoff, backoff.Forget = new(true), chargeEntries(l)
	m.Record(l, append(waits, backoff, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "charge", Error: "503", Attempt: attempt, Run: true})...)
	suspendAll(m, l)
}

// chargeEntries returns the numbers of the step "charge" and its backoff.
func chargeEntries(l *pb.LeasedTask) (numbers []uint32) {
	for _, e := range l.GetJournal().GetEntries() {
		if strings.HasPrefix(e.GetName(), "charge") {
			numbers = append(numbers, e.GetNumber())
		}
	}
	return numbers
}

func retryFailed(m *rpctest.Member, canary *pb.Canary) (id string, matched uint64) {
	m.T.Helper()
	count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, FailedOnly: true})
	m.Check(err)
	start := &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: count.GetSelection(), Canary: canary}
	out, err := m.Operations().StartOperation(m.Ctx(), start)
	m.Check(err)
	return out.GetOperation().GetId(), count.GetMatched()
}

func TestBulkRetryRunsOnlyStepsInBackoff(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		var retrying []string
		for _, waits := range [][]*pb.JournalWrite{nil, {hourSleep("trial")}, {{Kind: pb.JournalEntry_signal, Name: "approval"}}} {
			l := m.LeaseNew(session)
			backOff(m, l, 1, waits...)
			retrying = append(retrying, l.GetId())
		}
		for _, wait := range []*pb.JournalWrite{hourSleep("trial"), {Kind: pb.JournalEntry_signal, Name: "approval"}} {
			l := m.LeaseNew(session)
			m.Record(l, wait)
			suspendAll(m, l)
		}
		m.Enqueue(&pb.NewTask{Queue: "q", DependsOn: retrying[:1]}, &pb.NewTask{Queue: "q", DelaySeconds: 3600})
		if got := m.ListAll(&pb.ListTasksRequest{Where: `failing_step == "charge"`}); !slices.Equal(got, retrying) {
			t.Errorf("the filter selects %v, want %v", got, retrying)
		}
		if got := m.Get(retrying[2]); got.GetStepRetryAt() == nil {
			t.Errorf("got %v, want the time of the step's retry", got)
		}
		// Of the scheduled tasks, two are retrying a step, one is delayed and one only sleeps.
		for state, want := range map[pb.Task_State]uint64{pb.Task_blocked: 1, pb.Task_scheduled: 3} {
			selection := &pb.Selection{States: []pb.Task_State{state}}
			count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, Selection: selection})
			if err != nil || count.GetMatched() != want {
				t.Errorf("%s tasks to retry: got %v (%v), want %d", state, count, err, want)
			}
		}

		id, matched := retryFailed(m, nil)
		if op := m.AwaitOperation(id); matched != 3 || op.GetChanged() != 3 || op.GetMatched() != 3 {
			t.Errorf("counted %d tasks and got %v, want 3 changed tasks", matched, op)
		}
		if got := m.ListAll(&pb.ListTasksRequest{States: []pb.Task_State{pb.Task_pending}}); !slices.Equal(got, retrying) {
			t.Errorf("pending tasks: got %v, want %v", got, retrying)
		}
		hasSteps(m, retrying[1], "trial pending, charge (retry) done, charge failed 503")
	})
}

func TestCorrectionRunsAStepInBackoff(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		l := m.LeaseNew(m.Session("q"))
		backOff(m, l, 1)
		m.CorrectPayload("", l.GetId())
		hasSteps(m, l.GetId(), "charge (retry) done, charge failed 503")
	})
}

func TestCanaryJudgesSteps(t *testing.T) {
	succeed := func(m *rpctest.Member, l *pb.LeasedTask) {
		done := rpctest.StepOf("charge", nil)
		done.Forget = chargeEntries(l)
		m.Record(l, done, hourSleep("trial"))
		suspendAll(m, l)
	}
	for name, test := range map[string]struct {
		run  func(*rpctest.Member, *pb.LeasedTask)
		want string
	}{
		"the step fails again":                  {func(m *rpctest.Member, l *pb.LeasedTask) { backOff(m, l, 2) }, "stopped 1"},
		"the step succeeds and the task sleeps": {succeed, "done 4"},
		"the handler completes after the step's last failure": {func(m *rpctest.Member, l *pb.LeasedTask) {
			m.Record(l, &pb.JournalWrite{
				Kind: pb.JournalEntry_step, Name: "charge", Error: "503", Run: true, Reopen: pb.JournalWrite_by_operator, Forget: chargeEntries(l),
			})
			m.CompleteWith(l, nil)
		}, "stopped 1"},
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				session := m.Session("q")
				for range 4 {
					backOff(m, m.LeaseNew(session), 1)
				}
				id, _ := retryFailed(m, &pb.Canary{WaitSeconds: 1})
				if test.run(m, m.LeaseNext(session)); strings.HasPrefix(test.want, "done") {
					test.run(m, m.LeaseNext(session))
				}
				if op := m.AwaitOperation(id); fmt.Sprint(op.GetState(), " ", op.GetChanged()) != test.want {
					t.Errorf("got %v, want %s", op, test.want)
				}
			})
		})
	}
}

func TestMarksOfEntriesSurviveAnImport(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		l := m.LeaseNew(m.Session("q"))
		id, plain := l.GetId(), hourSleep("own (retry)")
		plain.Backoff = new(false)
		m.ExpectWrite(l, `"kind":"sleep","name":"nap","seconds":1,"backoff":true`, "backoff applies only to a sleep named")
		backOff(m, l, 1, plain, hourSleep("unmarked (retry)"))
		m.Must(m.Steps().CompleteStep(m.Ctx(), &pb.CompleteStepRequest{TaskId: id, Name: "charge"}))
		exported := m.Get(id)
		m.Delete(id)
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{exported}})
		got, _ := listSteps(m, id)
		if len(got) != 3 || got[0].Backoff == nil || got[0].GetBackoff() || !got[1].GetBackoff() || !got[2].GetSupplied() {
			t.Errorf("got %v, want a plain sleep, a backoff and a supplied result", got)
		}
	})
}

func TestSaveNumberSurvivesAnImportAndARetry(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		id := l.GetId()
		expect := func(when string, entries []*pb.JournalEntry) {
			if len(entries) == 0 || entries[0].GetSaveNumber() != 7 || len(entries[0].GetValue()) != 400 {
				t.Fatalf("after %s: got %v, want a checkpoint with its value and the save number 7", when, entries)
			}
		}
		m.ExpectWrite(l, `"kind":"step","name":"a","save_number":1`, "save_number applies only to a checkpoint")
		save := &pb.JournalWrite{Kind: pb.JournalEntry_checkpoint, Name: "status", Value: make([]byte, 400), SaveNumber: 7}
		m.Record(l, save, rpctest.StepOf("mail", nil))
		backOff(m, l, 1)
		exported := m.Get(id)
		m.Delete(id)
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{exported}})
		l = m.LeaseNext(session)
		expect("an import", l.GetJournal().GetEntries())
		m.CompleteWith(l, nil)
		m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: l.GetId(), Name: "mail", UnfinishedOnly: new(false)}))
		expect("a retry of the finished task", m.LeaseNext(session).GetJournal().GetEntries())
	})
}

func TestValueTypesSurviveAnImportAndARetry(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		expect := func(when string, entries []*pb.JournalEntry) {
			e := entries[0]
			if string(e.GetValue()) != `"9.99"` || e.GetValueBytes() != 6 || string(e.GetValueTypes()) != "decimal" {
				t.Fatalf("after %s: got %v, want the value and its types", when, e)
			}
		}
		m.ExpectWrite(l, `"kind":"step","name":"a","value_types":"AAAA"`, "value_types requires a value")
		price := rpctest.StepOf("price", []byte(`"9.99"`))
		price.ValueTypes = []byte("decimal")
		m.Record(l, price, rpctest.StepOf("mail", nil))
		backOff(m, l, 1)
		exported := m.Get(l.GetId())
		m.Delete(l.GetId())
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{exported}})
		l = m.LeaseNext(session)
		expect("an import", l.GetJournal().GetEntries())
		m.CompleteWith(l, nil)
		m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: l.GetId(), Name: "mail", UnfinishedOnly: new(false)}))
		expect("a retry of the finished task", m.LeaseNext(session).GetJournal().GetEntries())
	})
}

func TestCompleteStepOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		path, body := "/v1/tasks/"+l.GetId()+":complete-step", `{"name":"charge","result_json":{"n":9007199254740993},"request_id":"%s"}`
		m.ExpectCall("POST", path, fmt.Sprintf(body, "early"), "wrong_state", "is running")
		backOff(m, l, 3)
		m.ExpectCall("POST", path, `{"name":"chrage"}`, "no_such_step")
		m.ExpectCall("POST", path, fmt.Sprintf(body, "a"), `"state":"pending"`)
		m.ExpectCall("POST", path, fmt.Sprintf(body, "a"), `"state":"pending"`, `"replayed":true`)
		m.ExpectCall("POST", path, fmt.Sprintf(body, "b"), "step_not_failing")

		l = m.LeaseNext(session)
		if got, want := outcomes(l.GetJournal().GetEntries()), `charge done {"n":9007199254740993}`; got != want {
			t.Errorf("the worker gets %s, want %s", got, want)
		}
		m.CompleteWith(l, nil)
		m.ExpectCall("POST", path, fmt.Sprintf(body, "c"), "wrong_state", "completed")
		m.ExpectCall("POST", "/v1/tasks/ZZZZZZZZZZZZ:complete-step", `{"name":""}`, "invalid")

		audit, err := pb.NewAccessServiceClient(m.Conn).ListAudit(m.Ctx(), &pb.ListAuditRequest{Action: "complete step"})
		m.Check(err)
		changes := slices.DeleteFunc(audit.GetRecords(), func(r *pb.AuditRecord) bool { return r.GetChanged() == 0 })
		if want := "task " + l.GetId() + ", charge, from queue q"; len(changes) != 1 || task.AuditTargetText(changes[0].GetTarget()) != want {
			t.Errorf("audit records: got %v, want one for %q", changes, want)
		}
	})
}

func TestSuppliedResultCountsTowardAQuota(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		l := m.LeaseNew(m.Session("q"))
		backOff(m, l, 1)
		m.SetQuota("q", &pb.QuotaLimits{PayloadBytes: 64 << 10})
		req := &pb.CompleteStepRequest{TaskId: l.GetId(), Name: "charge", Result: make([]byte, 1<<20)}
		if _, err := m.Steps().CompleteStep(m.Ctx(), req); err == nil || !strings.Contains(err.Error(), "quota") {
			t.Errorf("a result above the quota: got %v, want a refusal", err)
		}
		m.SetQuota("q", &pb.QuotaLimits{PayloadBytes: 2 << 20})
		m.Must(m.Steps().CompleteStep(m.Ctx(), req))
	})
}

func TestExplanationNamesMissedSteps(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		var names []string
		for i := range 12 {
			names = append(names, fmt.Sprint("s", i))
			m.Record(l, rpctest.StepOf(names[i], nil))
		}
		m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "nap", Seconds: 5})
		m.Must(m.Steps().Suspend(m.Ctx(), &pb.SuspendRequest{TaskId: l.GetId(), Token: l.GetToken(), MissedSteps: names}))
		explain := "/v1/tasks/" + l.GetId() + ":explain"
		m.ExpectCall("GET", explain, "", `"code":"missed_steps"`, `: \"s0\", \"s1\",`, `\"s9\";`)

		time.Sleep(5 * time.Second)
		l = m.LeaseNext(session)
		m.Exchange(&pb.ExchangeRequest{SessionId: session, Outcomes: []*pb.Outcome{{
			TaskId: l.GetId(), Token: l.GetToken(), Result: &pb.Outcome_Completed{}, MissedSteps: []string{strings.Repeat("x", 1000), "s11"},
		}}})
		m.ExpectCall("GET", explain, "", `"code":"finished"`, `completed: \"s11\";`, `"missed_steps":["s11"]`)
	})
}

func TestMissedStepIsNotFailing(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		id := l.GetId()
		expect := func(when, where string, want ...string) {
			t.Helper()
			if got := m.ListAll(&pb.ListTasksRequest{Where: where}); !slices.Equal(got, want) {
				t.Errorf("%s, %s selects %v, want %v", when, where, got, want)
			}
		}
		backOff(m, l, 1)
		expect("before the rollback", `missed_steps != []`)

		retryOne(m, id)
		l = m.LeaseNext(session)
		m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "nap", Seconds: 5})
		m.Must(m.Steps().Suspend(m.Ctx(), &pb.SuspendRequest{TaskId: id, Token: l.GetToken(), MissedSteps: []string{"charge"}}))
		expect("after the rollback", `failing_step != ""`)
		expect("after the rollback", `missed_steps != []`, id)
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", "Task "+id+" is waiting for sleep")

		time.Sleep(5 * time.Second)
		l = m.LeaseNext(session)
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: id, Token: l.GetToken(), MissedSteps: []string{"charge"}}))
		got := m.ListAll(&pb.ListTasksRequest{States: []pb.Task_State{pb.Task_completed}, Where: `"charge" in missed_steps`})
		if !slices.Equal(got, []string{id}) {
			t.Errorf("completed tasks that missed the step: got %v, want %s", got, id)
		}
	})
}

func TestExplanationSaysWhyAWorkerPostponedATask(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		l := m.LeaseNew(session)
		path := "/v1/tasks/" + l.GetId()
		m.ExpectCall("POST", path+":snooze", fmt.Sprintf(`{"token":"%d","delay_seconds":1,"unreached":"mail has no argument to"}`, l.GetToken()))
		m.ExpectCall("GET", path+":explain", "", `"code":"delayed"`, "without using an attempt, because mail has no argument to.")

		time.Sleep(time.Second)
		m.ExpectCall("POST", path+":snooze", fmt.Sprintf(`{"token":"%d","delay_seconds":1}`, m.LeaseNext(session).GetToken()))
		m.ExpectCall("GET", path+":explain", "", ` UTC."`)
	})
}

func TestFinishedTaskServesItsLastCheckpoint(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		l := m.LeaseNew(m.Session("q"))
		for page := range 2 { // beyond 64 KiB, a journal has no inline values
			var steps []*pb.JournalWrite
			for i := range 750 {
				steps = append(steps, rpctest.StepOf(fmt.Sprint("document/", page, "/", i), []byte("1")))
			}
			m.Record(l, steps...)
		}
		m.SaveCheckpoint(l, "status", []byte("done"))
		m.CompleteWith(l, nil)
		out, err := pb.NewWatchServiceClient(m.Conn).WaitTask(m.Ctx(), &pb.WaitTaskRequest{Id: l.GetId(), Checkpoint: "status"})
		if err != nil || string(out.GetCheckpoint().GetValue()) != "done" {
			t.Errorf("got %v (%v), want the value", out.GetCheckpoint(), err)
		}
	})
}
