package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// expectAlert checks that the next evaluation of the alerts sends a text.
func (m *member) expectAlert(h *rpctest.Hook, text string) {
	m.T.Helper()
	if m.AwaitAlerts(); !strings.Contains(fmt.Sprint(h.Got()), text) {
		m.T.Fatalf("got %v, want an alert with %q", h.Got(), text)
	}
}

// TestRewindTime advances a single server's clock, corrects it, and sets the time back.
func TestRewindTime(t *testing.T) {
	const month = 30 * 24 * time.Hour
	h := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		var clock rpctest.SkewedClock
		m := start(t, func(c *rpctest.Config) { c.Node.Now = clock.Now })
		cluster, dead := pb.NewClusterServiceClient(m.Conn), uint64(5)
		m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "all", DeadLetters: &dead, Url: h.URL}))
		clock.Ahead.Store(int64(month))
		r, err := m.Node.Propose(m.Ctx(), &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: "k"}}})
		m.Check(err)
		id := r.Items[0].ID
		time.Sleep(time.Second)
		m.Must(m.Node.Propose(m.Ctx(), &task.Cancel{IDs: []task.ID{id}}))
		m.Until("the task is on disk", func() (saved bool) {
			m.Node.Inspect(func(state task.View) { _, inMemory := state.Task(id); saved = !inMemory })
			return saved
		})

		clock.Ahead.Store(0)
		m.expectAlert(h, "the cluster's time is 7")
		for _, x := range []struct{ dryRun, ahead bool }{{true, true}, {false, true}, {false, false}} {
			if got, err := cluster.RewindTime(m.Ctx(), &pb.RewindTimeRequest{DryRun: x.dryRun}); err != nil || got.GetAhead() != x.ahead {
				t.Fatalf("%+v: got %v, error %v", x, got, err)
			}
		}
		m.Check(m.Node.Read(m.Ctx(), false, func(v *raftfsm.View) error {
			finished, _, err := v.Task(id)
			if off := time.Since(time.UnixMicro(finished.FinishedAt)); off.Abs() > time.Hour {
				t.Errorf("the task finished %s ago, want just now", off)
			}
			if finished.EnqueuedAt >= finished.FinishedAt { // without a recorded jump, both become the time of the rewind
				t.Errorf("the task was enqueued at %d and finished at %d", finished.EnqueuedAt, finished.FinishedAt)
			}
			if log := fmt.Sprint(v.Audit(0, 100)); !strings.Contains(log, "rewind time") {
				t.Errorf("got the audit log %s, want a record of the rewind", log)
			}
			return err
		}))
	})
}

// TestScheduleHealthAfterRewind checks that ticks missed during a clock jump do not leave a schedule overdue.
func TestScheduleHealthAfterRewind(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var clock rpctest.SkewedClock
		var apiClock rpctest.SkewedClock
		m := start(t, rpctest.WithClock(&apiClock), func(c *rpctest.Config) { c.Node.Now = clock.Now })
		advance := func(to time.Duration, want string) {
			t.Helper()
			clock.Ahead.Store(int64(to))
			m.Until("the recent runs to be "+want, func() bool { return strings.HasPrefix(rpctest.RecentOutcomes(m.Health("nightly")), want) })
		}
		rewind := func(to time.Duration) {
			t.Helper()
			clock.Ahead.Store(int64(to))
			m.Until("a rewind", func() bool {
				got, _ := pb.NewClusterServiceClient(m.Conn).RewindTime(m.Ctx(), &pb.RewindTimeRequest{})
				return got.GetAhead()
			})
		}
		succeed := func() { m.CompleteWith(m.LeaseNext(m.Session("reports")), nil) }
		m.Must(m.Schedules().PutSchedule(m.Ctx(), rpctest.Daily("nightly")))
		advance(30*day, "waiting missed")
		succeed()
		rewind(0)
		m.HasHealth("nightly", "ok", "")
		for _, later := range []time.Duration{day, 0} { // a day later, the first tick is due but has not fired, as during its jitter
			apiClock.Ahead.Store(int64(later))
			if got := rpctest.RecentOutcomes(m.Health("nightly")); got != "succeeded" {
				t.Errorf("%s later, the recent runs are %q, want no missed tick that is still to come", later, got)
			}
		}
		advance(day, "waiting")
		succeed()
		if got := rpctest.RecentOutcomes(m.HasHealth("nightly", "ok", "")); got != "succeeded succeeded" {
			t.Errorf("the recent runs are %q, want no missed tick that has run since", got)
		}

		advance(20*day, "waiting missed")
		succeed()
		rewind(3 * day) // two ticks were really missed, and a later run has succeeded
		if got := rpctest.RecentOutcomes(m.HasHealth("nightly", "ok", "")); !strings.HasPrefix(got, "succeeded missed") {
			t.Errorf("the recent runs are %q, want a success after missed ticks", got)
		}
	})
}

// TestWrongClockIsNamed checks the member list, the metric, the alert and the refusal of a leadership transfer.
func TestWrongClockIsNamed(t *testing.T) {
	h := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		started := 0
		lead := startGroup(t, 3, func(c *rpctest.Config) {
			c.Node.Registerer = c.Registry
			if started++; started == 3 {
				c.Node.Now = func() time.Time { return time.Now().Add(time.Hour) }
			}
		})[0]
		cluster := pb.NewClusterServiceClient(lead.Conn)
		lead.Until("the list names the clock", func() bool {
			list, err := cluster.ListMembers(lead.Ctx(), &pb.ListMembersRequest{})
			return err == nil && list.GetMembers()[2].GetCondition().GetClock().GetWrong()
		})
		lead.Until("the metric shows the offset", func() bool { return lead.Metric("rowlock_member_clock_offset_seconds") > 3500 })
		dead := uint64(5)
		lead.Must(pb.NewAlertServiceClient(lead.Conn).PutAlert(lead.Ctx(), &pb.PutAlertRequest{Name: "all", DeadLetters: &dead, Url: h.URL}))
		lead.expectAlert(h, "n3: its clock is off by")
		if _, err := cluster.TransferLeadership(lead.Ctx(), &pb.TransferLeadershipRequest{Id: "n3"}); !strings.Contains(fmt.Sprint(err), "ahead of the majority's") {
			t.Errorf("got %v, want a transfer to be refused because of the clock", err)
		}
	})
}
