package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// expectAlert checks that the next evaluation of the alerts sends a text.
func (m *member) expectAlert(h *hook, text string) {
	m.t.Helper()
	if m.look(); !strings.Contains(fmt.Sprint(h.got()), text) {
		m.t.Fatalf("got %v, want an alert with %q", h.got(), text)
	}
}

// TestRewindTime advances a single server's clock, corrects it, and sets the time back.
func TestRewindTime(t *testing.T) {
	const month = 30 * 24 * time.Hour
	h := newHook(t)
	simulate(t, func(t *testing.T) {
		var clock skewedClock
		m := start(t, func(n *raftfsm.Config, _ *Config) { n.Now = clock.now })
		cluster, dead := pb.NewClusterServiceClient(m.conn), uint64(5)
		m.must(pb.NewAlertServiceClient(m.conn).PutAlert(m.ctx(), &pb.PutAlertRequest{Name: "all", DeadLetters: &dead, Url: h.URL}))
		clock.ahead.Store(int64(month))
		r, err := m.node.Propose(m.ctx(), &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: "k"}}})
		m.check(err)
		id := r.Items[0].ID
		time.Sleep(time.Second)
		m.must(m.node.Propose(m.ctx(), &task.Cancel{IDs: []task.ID{id}}))
		m.until("the task is on disk", func() (saved bool) {
			m.node.Machine(func(m *task.Machine) { _, inMemory := m.Task(id); saved = !inMemory })
			return saved
		})

		clock.ahead.Store(0)
		m.expectAlert(h, "the cluster's time is 7")
		for _, x := range []struct{ dryRun, ahead bool }{{true, true}, {false, true}, {false, false}} {
			if got, err := cluster.RewindTime(m.ctx(), &pb.RewindTimeRequest{DryRun: x.dryRun}); err != nil || got.GetAhead() != x.ahead {
				t.Fatalf("%+v: got %v, error %v", x, got, err)
			}
		}
		m.check(m.node.Read(m.ctx(), false, func(v *raftfsm.View) error {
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
	simulate(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var clock skewedClock
		m := startExamined(t, func(n *raftfsm.Config, _ *Config) { n.Now = clock.now })
		advance := func(to time.Duration, want string) {
			t.Helper()
			clock.ahead.Store(int64(to))
			m.until("the recent runs to be "+want, func() bool { return strings.HasPrefix(strip(m.health("nightly")), want) })
		}
		rewind := func(to time.Duration) {
			t.Helper()
			clock.ahead.Store(int64(to))
			m.until("a rewind", func() bool {
				got, _ := pb.NewClusterServiceClient(m.conn).RewindTime(m.ctx(), &pb.RewindTimeRequest{})
				return got.GetAhead()
			})
		}
		succeed := func() { m.completeWith(m.leaseNext(m.session("reports")), nil) }
		m.must(m.schedules().PutSchedule(m.ctx(), daily("nightly")))
		advance(30*day, "waiting missed")
		succeed()
		rewind(0)
		m.hasHealth("nightly", "ok", "")
		for _, later := range []time.Duration{day, 0} { // a day later, the first tick is due but has not fired, as during its jitter
			m.ahead.Store(int64(later))
			if got := strip(m.health("nightly")); got != "succeeded" {
				t.Errorf("%s later, the recent runs are %q, want no missed tick that is still to come", later, got)
			}
		}
		advance(day, "waiting")
		succeed()
		if got := strip(m.hasHealth("nightly", "ok", "")); got != "succeeded succeeded" {
			t.Errorf("the recent runs are %q, want no missed tick that has run since", got)
		}

		advance(20*day, "waiting missed")
		succeed()
		rewind(3 * day) // two ticks were really missed, and a later run has succeeded
		if got := strip(m.hasHealth("nightly", "ok", "")); !strings.HasPrefix(got, "succeeded missed") {
			t.Errorf("the recent runs are %q, want a success after missed ticks", got)
		}
	})
}

// TestWrongClockIsNamed checks the member list, the metric, the alert and the refusal of a leadership transfer.
func TestWrongClockIsNamed(t *testing.T) {
	h := newHook(t)
	simulate(t, func(t *testing.T) {
		started := 0
		lead := startGroup(t, 3, func(n *raftfsm.Config, c *Config) {
			n.Registerer = c.Registerer
			if started++; started == 3 {
				n.Now = func() time.Time { return time.Now().Add(time.Hour) }
			}
		})[0]
		cluster := pb.NewClusterServiceClient(lead.conn)
		lead.until("the list names the clock", func() bool {
			list, err := cluster.ListMembers(lead.ctx(), &pb.ListMembersRequest{})
			return err == nil && list.GetMembers()[2].GetCondition().GetClock().GetWrong()
		})
		lead.until("the metric shows the offset", func() bool { return lead.metric("rowlock_member_clock_offset_seconds") > 3500 })
		dead := uint64(5)
		lead.must(pb.NewAlertServiceClient(lead.conn).PutAlert(lead.ctx(), &pb.PutAlertRequest{Name: "all", DeadLetters: &dead, Url: h.URL}))
		lead.expectAlert(h, "n3: its clock is off by")
		if _, err := cluster.TransferLeadership(lead.ctx(), &pb.TransferLeadershipRequest{Id: "n3"}); !strings.Contains(fmt.Sprint(err), "ahead of the majority's") {
			t.Errorf("got %v, want a transfer to be refused because of the clock", err)
		}
	})
}
