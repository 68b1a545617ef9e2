package diagnosis_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestQueueHealth(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		var apiClock rpctest.SkewedClock
		m := servertest.Start(t, rpctest.WithClock(&apiClock))
		info := rpctest.Hello("kind", "gpu", "ordered", "paused", "limited", "busy", "idle", "empty").GetWorker()
		info.Kinds = []string{"k"}
		m.Must(m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: info}))
		ordered := &pb.NewTask{Queue: "ordered", Kind: "k", SingletonKey: "a", Ordered: true, Backoff: &pb.Backoff{DelaysSeconds: []float64{7200}}}
		m.Enqueue(ordered, ordered, &pb.NewTask{Queue: "kind", Kind: "other"}, &pb.NewTask{Queue: "nobody"},
			&pb.NewTask{Queue: "gpu", Kind: "k", Require: map[string]string{"gpu": "true"}})
		for _, queue := range []string{"paused", "limited", "busy", "idle"} {
			m.Enqueue(&pb.NewTask{Queue: queue, Kind: "k"}, &pb.NewTask{Queue: queue, Kind: "k"})
		}
		m.SetQueue("limited", &pb.QueueSettings{MaxRunning: 1})
		m.SetQueue("empty", &pb.QueueSettings{MaxRunning: 1})
		m.Must(m.Queues.PauseQueue(m.Ctx(), &pb.PauseQueueRequest{Name: "paused"}))
		m.FailWith(m.LeaseNext(m.Session("ordered")), "boom")
		m.LeaseNext(m.Session("limited"))
		m.LeaseNext(m.Session("busy"))

		want := map[string]string{
			"kind": "stuck no_worker_for_kind true", "gpu": "stuck no_capable_worker true", "ordered": "stuck singleton true",
			"nobody": "no_worker no_worker true", "paused": "paused queue_paused false", "limited": "limited queue_limit false",
			"busy": "ok  false", "idle": "ok  false", "empty": "ok  false",
		}
		check := func(when string) {
			t.Helper()
			list, err := m.Queues.ListQueues(m.Ctx(), &pb.ListQueuesRequest{})
			m.Must(list, err)
			got := map[string]string{}
			for _, q := range list.GetQueues() {
				got[q.GetName()] = fmt.Sprintf("%s %s %t", q.GetHealth().GetVerdict(), q.GetHealth().GetCode(), q.GetHealth().GetUnhealthy())
			}
			if !maps.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", when, got, want)
			}
		}
		check("at first")
		apiClock.Ahead.Store(int64(10 * time.Minute))
		want["busy"], want["idle"] = "busy workers_busy false", "stuck workers_busy true"
		check("after ten minutes")
		q, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "gpu"})
		if h := q.GetQueue().GetHealth(); err != nil || !strings.Contains(h.GetReason(), "gpu=true") || h.GetTaskId() == "" {
			t.Errorf("got %v, error %v, want the task and the missing label", h, err)
		}
	})
}

// TestFailuresByWorker checks that failures are traced to a bad version, even after a rollback has reused its worker ID.
func TestFailuresByWorker(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		open := func(id, version string) uint64 {
			info := rpctest.Hello("q").GetWorker()
			info.WorkerId, info.Labels = id, map[string]string{"version": version, "host": id}
			out, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: info})
			m.Must(out, err)
			return out.GetSessionId()
		}
		good, bad, alsoBad := open("a", "v41"), open("b", "v42"), open("c", "v42")
		m.Enqueue(&pb.NewTask{Queue: "q"})
		m.CompleteWith(m.LeaseNext(good), nil)
		m.DeadLetter("q", bad, "nil pointer", "nil pointer")
		m.DeadLetter("q", alsoBad, "nil pointer")
		list, err := m.Workers.ListWorkers(m.Ctx(), &pb.ListWorkersRequest{})
		m.Must(list, err)
		got := ""
		for _, w := range list.GetWorkers() {
			o := w.GetOutcomes()
			got += fmt.Sprintf("%s %d %d %s;", w.GetInfo().GetWorkerId(), o.GetCompleted(), o.GetFailed(), o.GetLastError().GetMessage())
		}
		if want := "a 1 0 ;b 0 2 nil pointer;c 0 1 nil pointer;"; got != want {
			t.Errorf("the workers' outcomes are %q, want %q", got, want)
		}

		m.Must(m.Workers.CloseSession(m.Ctx(), &pb.CloseSessionRequest{SessionId: bad}))
		open("b", "v41")
		groups, err := m.Operations().ListDeadLetterGroups(m.Ctx(), &pb.ListDeadLetterGroupsRequest{})
		m.Must(groups, err)
		g := groups.GetGroups()[0]
		got = fmt.Sprint(g.GetWorkerLabels())
		for _, w := range g.GetWorkers() {
			got += fmt.Sprint(" ", w.GetWorkerId(), w.GetTasks(), w.GetSessionId())
		}
		if want := fmt.Sprint("map[version:v42] b2 0 c1 ", alsoBad); got != want {
			t.Errorf("the group's workers are %q, want %q", got, want)
		}
	})
}

// TestHealthAtFollower checks that a follower gives the leader's verdicts, and that they quote errors only to callers that may read them.
func TestHealthAtFollower(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 2, rpctest.WithAPI(func(c *rpc.Config) {
			id := c.Node.Status().NodeID
			c.Backups = func() rpc.BackupStatus { return rpc.BackupStatus{To: id, Problem: "no space"} }
		}))
		lead, follower := group[0], group[1]
		admin := rpctest.WithToken(lead.Ctx(), root)
		lead.Must(lead.Schedules().PutSchedule(admin, rpctest.Daily("nightly")))
		lead.Must(lead.Schedules().TriggerSchedule(admin, &pb.TriggerScheduleRequest{Name: "nightly"}))
		session, err := lead.Workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: rpctest.Hello("reports").GetWorker()})
		lead.Must(session, err)
		leased, err := lead.Workers.Lease(admin, &pb.LeaseRequest{SessionId: session.GetSessionId()})
		lead.Must(leased, err)
		l, failure := leased.GetTasks()[0], &pb.Failure{Message: "hunter2", Permanent: true}
		lead.Must(lead.Workers.Fail(admin, &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: failure}))

		for role, reads := range map[string]bool{"viewer": false, "reader": true} {
			token, err := pb.NewAccessServiceClient(lead.Conn).CreateToken(admin, &pb.CreateTokenRequest{
				Name: role, Grants: []*pb.Grant{{Role: role, Queues: []string{"reports"}}},
			})
			lead.Must(token, err)
			ctx := rpctest.WithToken(lead.Ctx(), token.GetSecret())
			schedules, err := follower.Schedules().ListSchedules(ctx, &pb.ListSchedulesRequest{Unhealthy: true})
			lead.Must(schedules, err)
			workers, err := follower.Workers.ListWorkers(ctx, &pb.ListWorkersRequest{})
			lead.Must(workers, err)
			for _, text := range []string{schedules.String(), workers.String()} {
				if !strings.Contains(text, "failed") || strings.Contains(text, "hunter2") != reads {
					t.Errorf("a %s got %s, want a failure, and its error: %t", role, text, reads)
				}
			}
			backups, err := follower.Cluster.GetBackupHealth(ctx, &pb.GetBackupHealthRequest{})
			if err != nil || backups.GetVerdict() != "failing" || backups.GetBackups().GetDestination() != lead.Node.Status().NodeID {
				t.Errorf("a %s got %v, error %v, want the leader's failing backups", role, backups, err)
			}
		}
	})
}
