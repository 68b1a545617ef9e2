package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestStepsAtFullMemory lets 40 tasks record steps until each is told to pause or memory is far beyond the budget. No write may be refused.
func TestStepsAtFullMemory(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Memory.Limit = raftfsm.MinMemoryLimit })
		session := m.Session("q")
		var leases []*pb.LeasedTask
		for range 40 {
			m.Enqueue(&pb.NewTask{Queue: "q"})
			leases = append(leases, m.LeaseNext(session))
		}
		var paused *pb.LeasedTask
		for round := 0; paused == nil; round++ {
			if round == 100 {
				t.Fatal("no task was told to pause after 30 MB of steps")
			}
			req := &pb.WriteJournalRequest{}
			for i := range 1000 {
				l, w := leases[i%len(leases)], rpctest.StepOf(fmt.Sprint(round, "/", i, strings.Repeat("x", 240)), nil)
				w.TaskId, w.Token = l.GetId(), l.GetToken()
				req.Writes = append(req.Writes, w)
			}
			out, err := m.Steps().WriteJournal(m.Ctx(), req)
			m.Check(err)
			for i, r := range out.GetResults() {
				if r.GetError() != nil {
					t.Fatalf("a step that has run: got %v, want it to be recorded", r.GetError())
				}
				if r.GetPauseSeconds() > 0 {
					paused = leases[i%len(leases)]
				}
			}
			beat := &pb.HeartbeatRequest{SessionId: session}
			for _, l := range leases {
				beat.Held = append(beat.Held, &pb.HeldLease{TaskId: l.GetId(), Token: l.GetToken()})
			}
			m.Must(m.Workers.Heartbeat(m.Ctx(), beat))
		}

		snooze := func(l *pb.LeasedTask, seconds float64) {
			m.Must(m.Workers.Snooze(m.Ctx(), &pb.SnoozeRequest{TaskId: l.GetId(), Token: l.GetToken(), DelaySeconds: seconds}))
		}
		snooze(paused, 0.001)
		again := m.LeaseNext(session)
		if again.GetPauseSeconds() == 0 || again.GetAttempt() != 1 {
			t.Errorf("the next lease: got pause %v and attempt %d, want a pause and attempt 1", again.GetPauseSeconds(), again.GetAttempt())
		}
		snooze(again, 3600)
		why, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: again.GetId()})
		if !slices.ContainsFunc(why.GetReasons(), func(r *pb.Reason) bool { return r.GetCode() == "memory_full" }) {
			t.Errorf("explanation: got %v and %v, want the reason memory_full", why, err)
		}
	})
}
