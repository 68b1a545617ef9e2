package work_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// withOneDeathLease runs a test with a session that holds a task that allows one worker death.
func withOneDeathLease(t *testing.T, test func(m *rpctest.Member, session uint64, l *pb.LeasedTask)) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t)
		session := m.Session("q")
		m.Enqueue(&pb.NewTask{Queue: "q", MaxWorkerDeaths: 1})
		test(m, session, m.LeaseNext(session))
	})
}

func reportStart(m *rpctest.Member, session uint64, l *pb.LeasedTask) []*pb.Refusal {
	return m.Exchange(&pb.ExchangeRequest{SessionId: session, Started: []uint64{l.GetToken()}}).GetRefused()
}

func TestEvictionNamesItsDeadLetters(t *testing.T) {
	withOneDeathLease(t, func(m *rpctest.Member, session uint64, started *pb.LeasedTask) {
		reportStart(m, session, started)
		m.Enqueue(&pb.NewTask{Queue: "q", MaxWorkerDeaths: 1})
		prefetched := m.LeaseNext(session)

		resp, err := m.Workers.EvictWorker(m.Ctx(), &pb.EvictWorkerRequest{Worker: strconv.FormatUint(session, 10)})
		m.Check(err)
		if got := resp.GetDeadLetterIds(); !slices.Equal(got, []string{started.GetId()}) {
			m.T.Errorf("got the dead letters %v, want only %s", got, started.GetId())
		}
		if got := m.Get(prefetched.GetId()).GetState(); got != pb.Task_pending {
			m.T.Errorf("the prefetched task is %v, want pending", got)
		}
	})
}

func TestReleaseOfAStartedOneDeathTaskCanBeRetried(t *testing.T) {
	withOneDeathLease(t, func(m *rpctest.Member, session uint64, l *pb.LeasedTask) {
		reportStart(m, session, l)
		for range 2 {
			m.Must(m.Workers.Release(m.Ctx(), &pb.ReleaseRequest{TaskId: l.GetId(), Token: l.GetToken()}))
		}
		if got := m.Get(l.GetId()).GetReason(); got != "poison" {
			m.T.Errorf("got the reason %q, want poison", got)
		}
	})
}

func TestStartOfAnEndedLeaseIsRefused(t *testing.T) {
	withOneDeathLease(t, func(m *rpctest.Member, session uint64, l *pb.LeasedTask) {
		m.Must(m.Tasks.ResetTasks(m.Ctx(), &pb.ResetTasksRequest{Ids: []string{l.GetId()}}))
		refused := reportStart(m, session, l)
		if len(refused) != 1 || refused[0].GetStatus().GetReason() != "stale_token" {
			m.T.Errorf("got the refusals %v, want stale_token", refused)
		}
		if refused := reportStart(m, session, m.LeaseNext(session)); len(refused) > 0 {
			m.T.Errorf("the start of the next lease was refused: %v", refused)
		}
	})
}

func TestFailureOfAReplacedTaskCanBeRetried(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t)
		m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k"})
		l := m.LeaseNext(m.Session("q"))
		m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 1})
		m.FailWith(l, "boom")
		m.FailWith(l, "boom")
		if got := m.Get(l.GetId()).GetReason(); got != "replaced" {
			t.Errorf("got the reason %q, want replaced", got)
		}
	})
}
