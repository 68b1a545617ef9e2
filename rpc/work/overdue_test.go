package work_test

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestTimeoutWaitsForTheWorkersFate(t *testing.T) {
	const ttl = 10 * time.Second
	oneDeath := &pb.NewTask{Queue: "q", TimeoutSeconds: 1, MaxWorkerDeaths: 1, Backoff: &pb.Backoff{DelaysSeconds: []float64{3600}}}
	lastAttempt := &pb.NewTask{Queue: "q", TimeoutSeconds: 1, MaxAttempts: 1}
	die := func(*rpctest.Member, uint64, *pb.LeasedTask) { time.Sleep(3 * ttl) }
	beat := func(m *rpctest.Member, session uint64, l *pb.LeasedTask) {
		held := []*pb.HeldLease{{TaskId: l.GetId(), Token: l.GetToken()}}
		m.Must(m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{SessionId: session, Held: held}))
	}
	poll := func(m *rpctest.Member, session uint64, _ *pb.LeasedTask) {
		m.Lease(&pb.LeaseRequest{SessionId: session})
	}

	for name, tt := range map[string]struct {
		task    *pb.NewTask
		started bool
		then    func(*rpctest.Member, uint64, *pb.LeasedTask)
		want    pb.Task_State
	}{
		"one death, and the worker is dead":     {oneDeath, true, die, pb.Task_dead_letter},
		"one death, and a heartbeat":            {oneDeath, true, beat, pb.Task_scheduled},
		"one death, and a poll":                 {oneDeath, true, poll, pb.Task_scheduled},
		"an unstarted attempt of a dead worker": {lastAttempt, false, die, pb.Task_pending},
		"an unreported start, and a heartbeat":  {lastAttempt, false, beat, pb.Task_dead_letter},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				group := servertest.StartGroup(t, 3, rpctest.WithTTL(ttl))
				m := group[0]
				session := m.Session("q")
				m.Enqueue(tt.task)
				l := m.LeaseNext(session)
				if tt.started {
					reportStart(m, session, l)
				}
				time.Sleep(2 * time.Second)
				m = m.HandOver(group)
				if got := m.Get(l.GetId()).GetState(); got != pb.Task_running {
					t.Fatalf("after its timeout, the task is %v, want running", got)
				}

				tt.then(m, session, l)
				if got := m.Get(l.GetId()); got.GetState() != tt.want {
					t.Errorf("got %v, want it %v", got, tt.want)
				}
			})
		})
	}
}

func TestStartedLastAttemptTimesOutAtOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		m.Enqueue(&pb.NewTask{Queue: "q", TimeoutSeconds: 1, MaxAttempts: 1})
		l := m.LeaseNext(session)
		reportStart(m, session, l)
		time.Sleep(1200 * time.Millisecond)
		if got := m.Get(l.GetId()).GetState(); got != pb.Task_dead_letter {
			t.Errorf("the task is %v, want a dead letter", got)
		}
	})
}
