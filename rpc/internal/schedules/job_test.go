package schedules_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestDeadLettersAreGroupedBySchedule(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		for _, name := range []string{"backup", "report"} {
			m.Must(m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
				Name: name, Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: &pb.NewTask{Queue: "q", Kind: "k"},
			}))
		}
		for _, name := range []string{"backup", "report", "backup"} {
			m.Trigger(name)
			m.Kill(m.LeaseNext(session), "exit status 1")
			m.Enqueue(&pb.NewTask{Queue: "q", TtlSeconds: 1}) // has no error, and must not inherit the previous task's schedule
			time.Sleep(2 * time.Second)
		}
		m.DeadLetter("q", session, "exit status 1")
		for bySchedule, want := range map[bool][]string{false: {"3 unset", "4 unset"}, true: {`1 ""`, `1 "report"`, `2 "backup"`, `3 ""`}} {
			out, err := m.Operations().ListDeadLetterGroups(m.Ctx(), &pb.ListDeadLetterGroupsRequest{BySchedule: bySchedule})
			m.Check(err)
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
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		fail := func(name string) {
			m.Must(m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
				Name: name, Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: &pb.NewTask{Queue: "q"},
			}))
			m.Trigger(name)
			m.Kill(m.LeaseNext(session), "exit status 1")
		}
		for _, name := range "lkjihgfedcbal" {
			fail(string(name))
		}
		m.Enqueue(&pb.NewTask{Queue: "q"})
		m.Kill(m.LeaseNext(session), "exit status 1")
		out, err := m.Operations().ListDeadLetterGroups(m.Ctx(), &pb.ListDeadLetterGroupsRequest{})
		m.Check(err)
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
			rpctest.Simulate(t, func(t *testing.T) {
				var apiClock rpctest.SkewedClock
				m := servertest.Start(t, rpctest.WithClock(&apiClock))
				put, err := m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
					Name: "job", Spec: &pb.ScheduleSpec{Expression: test.expression}, Task: &pb.NewTask{Queue: "q"}, DeadlineSeconds: test.declared,
				})
				m.Check(err)
				if got := put.GetSchedule().GetEffectiveDeadlineSeconds(); got != test.want.Seconds() {
					t.Fatalf("the deadline is %v s, want %v", got, test.want)
				}
				m.Trigger("job")
				m.LeaseNext(m.Session("q"))
				apiClock.Ahead.Store(int64(test.want - 5*time.Second))
				if h := m.Health("job"); h.GetUnhealthy() {
					t.Errorf("before the deadline: %s", h.GetReason())
				}
				apiClock.Ahead.Store(int64(test.want + 5*time.Second))
				m.HasHealth("job", "overdue", "the deadline has passed")
			})
		})
	}
}
