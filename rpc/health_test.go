package rpc

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestQueueHealth(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startExamined(t)
		info := hello("kind", "gpu", "ordered", "paused", "limited", "busy", "idle", "empty").GetWorker()
		info.Kinds = []string{"k"}
		m.must(m.workers.OpenSession(m.ctx(), &pb.OpenSessionRequest{Worker: info}))
		ordered := &pb.NewTask{Queue: "ordered", Kind: "k", SingletonKey: "a", Ordered: true, Backoff: &pb.Backoff{DelaysSeconds: []float64{7200}}}
		m.enqueue(ordered, ordered, &pb.NewTask{Queue: "kind", Kind: "other"}, &pb.NewTask{Queue: "nobody"},
			&pb.NewTask{Queue: "gpu", Kind: "k", Require: map[string]string{"gpu": "true"}})
		for _, queue := range []string{"paused", "limited", "busy", "idle"} {
			m.enqueue(&pb.NewTask{Queue: queue, Kind: "k"}, &pb.NewTask{Queue: queue, Kind: "k"})
		}
		m.set("limited", &pb.QueueSettings{MaxRunning: 1})
		m.set("empty", &pb.QueueSettings{MaxRunning: 1})
		m.must(m.queues.PauseQueue(m.ctx(), &pb.PauseQueueRequest{Name: "paused"}))
		m.failWith(m.leaseNext(m.session("ordered")), "boom")
		m.leaseNext(m.session("limited"))
		m.leaseNext(m.session("busy"))

		want := map[string]string{
			"kind": "stuck no_worker_for_kind true", "gpu": "stuck no_capable_worker true", "ordered": "stuck singleton true",
			"nobody": "no_worker no_worker true", "paused": "paused queue_paused false", "limited": "limited queue_limit false",
			"busy": "ok  false", "idle": "ok  false", "empty": "ok  false",
		}
		check := func(when string) {
			t.Helper()
			list, err := m.queues.ListQueues(m.ctx(), &pb.ListQueuesRequest{})
			m.must(list, err)
			got := map[string]string{}
			for _, q := range list.GetQueues() {
				got[q.GetName()] = fmt.Sprintf("%s %s %t", q.GetHealth().GetVerdict(), q.GetHealth().GetCode(), q.GetHealth().GetUnhealthy())
			}
			if !maps.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", when, got, want)
			}
		}
		check("at first")
		m.ahead.Store(int64(10 * time.Minute))
		want["busy"], want["idle"] = "busy workers_busy false", "stuck workers_busy true"
		check("after ten minutes")
		q, err := m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: "gpu"})
		if h := q.GetQueue().GetHealth(); err != nil || !strings.Contains(h.GetReason(), "gpu=true") || h.GetTaskId() == "" {
			t.Errorf("got %v, error %v, want the task and the missing label", h, err)
		}
	})
}

// TestFailuresByWorker checks that failures are traced to a bad version, even after a rollback has reused its worker ID.
func TestFailuresByWorker(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		open := func(id, version string) uint64 {
			info := hello("q").GetWorker()
			info.WorkerId, info.Labels = id, map[string]string{"version": version, "host": id}
			out, err := m.workers.OpenSession(m.ctx(), &pb.OpenSessionRequest{Worker: info})
			m.must(out, err)
			return out.GetSessionId()
		}
		good, bad, alsoBad := open("a", "v41"), open("b", "v42"), open("c", "v42")
		m.enqueue(&pb.NewTask{Queue: "q"})
		m.completeWith(m.leaseNext(good), nil)
		m.deadLetter("q", bad, "nil pointer", "nil pointer")
		m.deadLetter("q", alsoBad, "nil pointer")
		list, err := m.workers.ListWorkers(m.ctx(), &pb.ListWorkersRequest{})
		m.must(list, err)
		got := ""
		for _, w := range list.GetWorkers() {
			o := w.GetOutcomes()
			got += fmt.Sprintf("%s %d %d %s;", w.GetInfo().GetWorkerId(), o.GetCompleted(), o.GetFailed(), o.GetLastError().GetMessage())
		}
		if want := "a 1 0 ;b 0 2 nil pointer;c 0 1 nil pointer;"; got != want {
			t.Errorf("the workers' outcomes are %q, want %q", got, want)
		}

		m.must(m.workers.CloseSession(m.ctx(), &pb.CloseSessionRequest{SessionId: bad}))
		open("b", "v41")
		groups, err := m.operations().ListDeadLetterGroups(m.ctx(), &pb.ListDeadLetterGroupsRequest{})
		m.must(groups, err)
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
	simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2, func(n *raftfsm.Config, c *Config) {
			c.Backups = func() BackupStatus { return BackupStatus{To: n.NodeID, Problem: "no space"} }
		})
		lead, follower := group[0], group[1]
		admin := withToken(lead.ctx(), root)
		lead.must(lead.schedules().PutSchedule(admin, daily("nightly")))
		lead.must(lead.schedules().TriggerSchedule(admin, &pb.TriggerScheduleRequest{Name: "nightly"}))
		session, err := lead.workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: hello("reports").GetWorker()})
		lead.must(session, err)
		leased, err := lead.workers.Lease(admin, &pb.LeaseRequest{SessionId: session.GetSessionId()})
		lead.must(leased, err)
		l, failure := leased.GetTasks()[0], &pb.Failure{Message: "hunter2", Permanent: true}
		lead.must(lead.workers.Fail(admin, &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: failure}))

		for role, reads := range map[string]bool{"viewer": false, "reader": true} {
			token, err := pb.NewAccessServiceClient(lead.conn).CreateToken(admin, &pb.CreateTokenRequest{
				Name: role, Grants: []*pb.Grant{{Role: role, Queues: []string{"reports"}}},
			})
			lead.must(token, err)
			ctx := withToken(lead.ctx(), token.GetSecret())
			schedules, err := follower.schedules().ListSchedules(ctx, &pb.ListSchedulesRequest{Unhealthy: true})
			lead.must(schedules, err)
			workers, err := follower.workers.ListWorkers(ctx, &pb.ListWorkersRequest{})
			lead.must(workers, err)
			for _, text := range []string{schedules.String(), workers.String()} {
				if !strings.Contains(text, "failed") || strings.Contains(text, "hunter2") != reads {
					t.Errorf("a %s got %s, want a failure, and its error: %t", role, text, reads)
				}
			}
			backups, err := follower.cluster.GetBackupHealth(ctx, &pb.GetBackupHealthRequest{})
			if err != nil || backups.GetVerdict() != "failing" || backups.GetBackups().GetDestination() != lead.node.Status().NodeID {
				t.Errorf("a %s got %v, error %v, want the leader's failing backups", role, backups, err)
			}
		}
	})
}
