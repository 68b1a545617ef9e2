package rpc

import (
	"fmt"
	"slices"
	"testing"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestDeadLettersAreGroupedBySchedule(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		session := m.session("q")
		for _, name := range []string{"backup", "report"} {
			m.must(m.schedules().PutSchedule(m.ctx(), &pb.PutScheduleRequest{
				Name: name, Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: &pb.NewTask{Queue: "q", Kind: "k"},
			}))
		}
		for _, name := range []string{"backup", "report", "backup"} {
			m.trigger(name)
			m.kill(m.leaseNext(session), "exit status 1")
			m.enqueue(&pb.NewTask{Queue: "q", TtlSeconds: 1}) // has no error, and must not inherit the previous task's schedule
			time.Sleep(2 * time.Second)
		}
		m.deadLetter("q", session, "exit status 1")
		for bySchedule, want := range map[bool][]string{false: {"3 unset", "4 unset"}, true: {`1 ""`, `1 "report"`, `2 "backup"`, `3 ""`}} {
			out, err := m.operations().ListDeadLetterGroups(m.ctx(), &pb.ListDeadLetterGroupsRequest{BySchedule: bySchedule})
			m.check(err)
			var got []string
			for _, g := range out.GetGroups() {
				if g.Schedule == nil {
					got = append(got, fmt.Sprintf("%d unset", g.GetTasks()))
				} else {
					got = append(got, fmt.Sprintf("%d %q", g.GetTasks(), g.GetSchedule()))
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("by_schedule %v: got %q, want %q", bySchedule, got, want)
			}
		}
	})
}

func TestOneOutageIsOneGroupThatNamesItsSchedules(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		session := m.session("q")
		fail := func(name string) {
			m.must(m.schedules().PutSchedule(m.ctx(), &pb.PutScheduleRequest{
				Name: name, Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: &pb.NewTask{Queue: "q"},
			}))
			m.trigger(name)
			m.kill(m.leaseNext(session), "exit status 1")
		}
		for _, name := range "lkjihgfedcbal" {
			fail(string(name))
		}
		m.enqueue(&pb.NewTask{Queue: "q"})
		m.kill(m.leaseNext(session), "exit status 1")
		out, err := m.operations().ListDeadLetterGroups(m.ctx(), &pb.ListDeadLetterGroupsRequest{})
		m.check(err)
		var got string
		for _, g := range out.GetGroups() {
			got += fmt.Sprintf("%d tasks of %d schedules:", g.GetTasks(), g.GetSchedulesTotal())
			for _, s := range g.GetSchedules() {
				got += fmt.Sprintf(" %s%d", s.GetName(), s.GetTasks())
			}
		}
		if want := "14 tasks of 12 schedules: l2 a1 b1 c1 d1 e1 f1 g1 h1 i1"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestEffectiveDeadlineDecidesTheVerdict checks that a running job becomes unhealthy at the deadline that its schedule reports.
func TestEffectiveDeadlineDecidesTheVerdict(t *testing.T) {
	for name, test := range map[string]struct {
		expression string
		declared   float64
		want       time.Duration
	}{
		"default": {"0 * * * *", 0, time.Hour + time.Minute}, "limited": {"0 0 1 6 *", 0, 24*time.Hour + time.Minute},
		"declared": {"0 0 1 6 *", 90, 90 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m := startExamined(t)
				put, err := m.schedules().PutSchedule(m.ctx(), &pb.PutScheduleRequest{
					Name: "job", Spec: &pb.ScheduleSpec{Expression: test.expression}, Task: &pb.NewTask{Queue: "q"}, DeadlineSeconds: test.declared,
				})
				m.check(err)
				if got := put.GetSchedule().GetEffectiveDeadlineSeconds(); got != test.want.Seconds() {
					t.Fatalf("the deadline is %v s, want %v", got, test.want)
				}
				m.trigger("job")
				m.leaseNext(m.session("q"))
				m.ahead.Store(int64(test.want - 5*time.Second))
				if h := m.health("job"); h.GetUnhealthy() {
					t.Errorf("before the deadline: %s", h.GetReason())
				}
				m.ahead.Store(int64(test.want + 5*time.Second))
				m.hasHealth("job", "overdue", "the deadline has passed")
			})
		})
	}
}
