package tasks_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// impatientTask gives up after a minute, which is less than its backoff.
func impatientTask() *pb.NewTask {
	backoff := &pb.Backoff{DelaysSeconds: []float64{3600}}
	return &pb.NewTask{Queue: "q", GiveUpAfterSeconds: new(60.0), Backoff: backoff}
}

func expectExplanation(m *rpctest.Member, id string, want ...string) {
	m.T.Helper()
	m.ExpectCall("GET", "/v1/tasks/"+id+":explain", "", want...)
}

func TestExplainGiveUp(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		session := m.Session("q")
		failing := m.Enqueue(impatientTask())[0]
		expectExplanation(m, failing, `"code":"gives_up"`, "gives up if it is waiting at 2000-01-01 00:01:")
		lease := m.LeaseNext(session)
		expectExplanation(m, failing, "may finish this attempt")
		m.FailWith(lease, "no route")
		expectExplanation(m, failing, "will give up before its backoff ends at 2000-")

		durable := m.Enqueue(impatientTask())[0]
		backOff(m, m.LeaseNext(session), 1)
		expectExplanation(m, durable, "will give up before its backoff ends")

		unstarted := m.Enqueue(impatientTask())[0]
		withShortTTL := impatientTask()
		withShortTTL.TtlSeconds = 1
		shortLived := m.Enqueue(withShortTTL)[0]

		time.Sleep(61 * time.Second)
		expectExplanation(m, failing, "did not finish before its give_up_after", "the last error was: no route")
		expectExplanation(m, durable, "did not finish before its give_up_after", "the last error was: 503")
		expectExplanation(m, unstarted, "did not start before its give_up_after")
		expectExplanation(m, shortLived, "did not start before its time to live")
	})
}

func TestHealthOfAScheduleWhoseRunGaveUp(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		for _, name := range []string{"started", "unserved"} {
			template := impatientTask()
			template.Queue = name
			m.PutEverySecond(&pb.PutScheduleRequest{Name: name, MaxRuns: 1, Task: template})
		}
		session := m.Session("started")
		m.FailWith(m.LeaseNext(session), "no route")
		m.Must(m.Workers.CloseSession(m.Ctx(), &pb.CloseSessionRequest{SessionId: session}))

		time.Sleep(65 * time.Second)
		m.HasHealth("started", "failing", "A run gave up: no route")
		m.HasHealth("unserved", "no_worker", "its give_up_after period ended")
	})
}

// A worker repeats an outcome if the response is lost.
func TestOutcomeThatEndsInGivingUpCanBeRepeated(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		id := m.Enqueue(impatientTask())[0]
		lease := m.LeaseNext(m.Session("q"))
		time.Sleep(61 * time.Second)
		for range 2 {
			releaseLease(m, lease)
		}
		if got := m.Get(id); got.GetReason() != "expired" {
			t.Errorf("got %v, want an expired task", got)
		}
	})
}

func TestExplainAWaitForAnEarlierCost(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t)
		rate := &pb.Rate{Tasks: 7, PerSeconds: 60, Burst: 1}
		for queue, c := range map[string]struct {
			settings *pb.QueueSettings
			cost     uint32
		}{
			"plain": {&pb.QueueSettings{Rate: rate}, 1},
			"queue": {&pb.QueueSettings{Rate: rate}, 50},
			"key":   {&pb.QueueSettings{KeyRate: rate}, 50},
		} {
			m.SetQueue(queue, c.settings)
			m.Enqueue(&pb.NewTask{Queue: queue, FairKey: "a", Cost: &c.cost})
			m.LeaseNext(m.Session(queue))
			got := m.FirstReason(m.Enqueue(&pb.NewTask{Queue: queue, FairKey: "a"})[0])
			blamesCost := strings.Contains(got.GetMessage(), "(cost)")
			if !strings.HasSuffix(got.GetCode(), "_rate") || blamesCost != (c.cost > 1) {
				t.Errorf("%s: got %v after a cost of %d", queue, got, c.cost)
			}
		}
	})
}
