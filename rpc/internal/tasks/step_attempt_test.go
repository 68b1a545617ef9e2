package tasks_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// failStep records a failed attempt of the step "charge" in place of the given entries, and returns the sleep and the step.
func failStep(m *rpctest.Member, l *pb.LeasedTask, attempt uint32, text string, old ...*pb.JournalEntry) []*pb.JournalEntry {
	m.T.Helper()
	sleep := &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "charge (retry)", Seconds: 10}
	for _, e := range old {
		sleep.Forget = append(sleep.Forget, e.GetNumber())
	}
	return m.Record(l, sleep, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "charge", Error: text, Attempt: attempt, Run: true})
}

func TestFailingStepIsVisible(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id, session := m.Enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0], m.Session("q")
		l := m.LeaseNext(session)
		entries := failStep(m, l, 1, "busy")
		if got := entries[1]; got.GetAttempt() != 1 || got.GetError() != "busy" {
			t.Errorf("the result of the write has %v", got)
		}
		failStep(m, l, 2, "gateway says no", entries...)
		suspendAll(m, l)

		got := m.Get(id)
		if e := got.GetFailingStep(); e.GetStep() != "charge" || e.GetStepAttempt() != 2 || e.GetMessage() != "gateway says no" ||
			got.GetRetryCount() != 0 || len(got.GetErrors()) != 0 || len(got.GetStepErrors()) != 2 || got.GetStepErrors()[0].GetMessage() != "busy" {
			t.Errorf("task: %v", got)
		}
		m.ExpectCall("GET", "/v1/tasks/"+id+"/steps", "", `"error":"gateway says no"`, `"attempt":2`)
		m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "",
			id+` is retrying step \"charge\", which has failed 2 times`, "the last error was: gateway says no", `"code":"sleeping"`)
		m.ExpectCall("GET", "/v1/queues/q", "", `"failed_attempts_total":"2"`)
		m.ExpectCall("GET", "/v1/workers", "", `"failed":"2"`, `"message":"gateway says no"`, `"step":"charge"`)
		m.Until("the metric counts both", func() bool { return m.Metric("rowlock_queue_failed_attempts_total") == 2 })
		m.Until("the activity counts both", func() bool { return m.ActivityTotal().GetFailedAttempts() == 2 })

		l = m.LeaseNext(session)
		read, err := m.Steps().ReadJournal(m.Ctx(), &pb.ReadJournalRequest{TaskId: id, Token: l.GetToken()})
		m.Check(err)
		for _, j := range []*pb.Journal{l.GetJournal(), read.GetJournal()} {
			if e := j.GetEntries()[1]; e.GetAttempt() != 2 || e.GetError() != "gateway says no" {
				t.Errorf("the next lease has %v", e)
			}
		}
		done := rpctest.StepOf("charge", nil)
		done.Forget = []uint32{l.GetJournal().GetEntries()[0].GetNumber(), l.GetJournal().GetEntries()[1].GetNumber()}
		m.Record(l, done)
		if got := m.Get(id); got.GetFailingStep() != nil || got.GetAttempt() != 1 {
			t.Errorf("after the step has succeeded: %v", got)
		}
	})
}

func TestExplanationNamesABackoffOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		for _, sleeps := range []bool{false, true} {
			id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
			l := m.LeaseNext(session)
			failStep(m, l, 2, "no")
			want := []string{`^sleeping is retrying step "charge", .*; its next attempt is at .* UTC; the last error was: no$`}
			if sleeps {
				m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "nap", Seconds: 60})
				want = []string{`^step_failing is retrying step "charge", [^;]*; the last error was: no$`, `^sleeping .*"charge \(retry\)".*"nap"`}
			}
			suspendAll(m, l)
			explanation, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
			m.Check(err)
			if !slices.EqualFunc(explanation.GetReasons(), want, func(r *pb.Reason, pattern string) bool {
				hasTime := r.GetUntil() != nil
				return regexp.MustCompile(pattern).MatchString(r.GetCode()+" "+r.GetMessage()) && hasTime == (r.GetCode() == "sleeping")
			}) {
				t.Errorf("the reasons are %v, want %q", explanation.GetReasons(), want)
			}
		}
	})
}

func TestExplanationCountsTheAttemptsOfAFailedStep(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		for lastError, want := range map[string]string{"no": `UTC; step \"charge\" failed 8 times; the last error`, "": "UTC; the last error"} {
			id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
			l := m.LeaseNext(session)
			last := &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "charge", Error: lastError, Run: lastError != ""}
			for _, e := range failStep(m, l, 7, "no") {
				last.Forget = append(last.Forget, e.GetNumber())
			}
			m.Record(l, last)
			failure := &pb.Failure{Message: "no", Permanent: true}
			m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: id, Token: l.GetToken(), Failure: failure}))
			m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", want)
		}
	})
}

func TestImportKeepsAFailingStep(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		l := m.LeaseNext(m.Session("q"))
		failStep(m, l, 7, "no")
		suspendAll(m, l)
		exported := m.Get(id)
		m.Delete(id)
		results := m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{exported}})
		if e := m.Get(id).GetFailingStep(); e.GetStepAttempt() != 7 || e.GetMessage() != "no" {
			t.Errorf("the import %v left the failing step %v", results, e)
		}
	})
}

func TestGracefulCancellationRunsOnlyAHandlerThatReportedAStep(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		for usedSteps, want := range map[bool]pb.Task_State{false: pb.Task_cancelled, true: pb.Task_pending} {
			id := m.Enqueue(&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{DelaysSeconds: []float64{3600}}})[0]
			m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: id, Token: m.LeaseNext(session).GetToken(), UsedSteps: usedSteps}))
			m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{id}, GraceSeconds: 600}))
			if got := m.Get(id).GetState(); got != want {
				t.Errorf("with used_steps %v, the task is %v, want %v", usedSteps, got, want)
			}
			if usedSteps {
				m.CancelAll(id)
			}
		}
	})
}
