package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// anyway overrides the guard against running a completed task again.
func anyway() retryOptions { return retryOptions{unfinishedOnly: new(false)} }

// finishedJoin runs a workflow whose step "join" follows "a" and "b", and returns the IDs by ref and the lease of the join.
func finishedJoin(m *rpctest.Member) (map[string]string, *pb.LeasedTask) {
	ids := graph(m, step("a"), step("b"), step("join", "a", "b")).GetTaskIds()
	session := m.Session("g")
	m.CompleteWith(m.LeaseNext(session), []byte("10"))
	m.CompleteWith(m.LeaseNext(session), []byte("15"))
	join := m.LeaseNext(session)
	m.Record(join, rpctest.StepOf("look up", nil))
	m.CompleteWith(join, []byte("25"))
	return ids, join
}

func TestCopyGetsItsParentsResults(t *testing.T) {
	for name, retry := range copyMethods() {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				group := servertest.StartGroup(t, 3)
				m := group[0]
				_, original := finishedJoin(m)
				for id := original.GetId(); id != ""; { // the original, and then its copy
					wantRetried(t, retry(m, anyway(), id))
					m = m.HandOver(group)
					again := m.LeaseNext(m.Session("g"))
					if !proto.Equal(again.GetRelated(), original.GetRelated()) {
						t.Fatalf("the copy gets %v, want %v", again.GetRelated(), original.GetRelated())
					}
					m.Record(again, rpctest.StepOf("look up", nil))
					m.CompleteWith(again, nil)
					id = map[bool]string{true: again.GetId()}[id == original.GetId()]
				}
			})
		})
	}
}

func TestResultThatIsGoneArrivesAsOmitted(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids, join := finishedJoin(m)
		m.Delete(ids["a"])
		wantRetried(t, retryWith(m, anyway(), join.GetId())[0])

		var got []string
		for _, p := range m.LeaseNext(m.Session("g")).GetRelated().GetParents() {
			got = append(got, fmt.Sprintf("%v %q %t", p.GetState(), p.GetResult(), p.GetResultOmitted()))
		}
		if want := []string{`completed "" true`, `completed "15" false`}; !slices.Equal(got, want) {
			t.Errorf("got the parents %q, want %q", got, want)
		}
	})
}

func TestCopyBelongsToItsOriginalsTick(t *testing.T) {
	for name, tt := range map[string]struct {
		put     *pb.PutScheduleRequest
		origins string
	}{
		"task":     {&pb.PutScheduleRequest{Task: &pb.NewTask{Queue: "g"}}, "retry retry trigger"},
		"workflow": {&pb.PutScheduleRequest{Workflow: &pb.ScheduledWorkflow{Tasks: []*pb.NewTask{step("a")}}}, "trigger"},
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				tt.put.Name, tt.put.Spec, tt.put.Paused = "report", rpctest.OnceADay(), true
				m.Must(m.Schedules().PutSchedule(m.Ctx(), tt.put))
				m.Trigger("report")
				session := m.Session("g")
				l := m.LeaseNext(session)
				want := l.GetRelated()
				for range 2 {
					m.CompleteWith(l, nil)
					time.Sleep(2 * time.Second)
					wantRetried(t, retryWith(m, anyway(), l.GetId())[0])
					if l = m.LeaseNext(session); !proto.Equal(l.GetRelated(), want) {
						t.Errorf("the copy gets %v, want %v", l.GetRelated(), want)
					}
				}

				history, err := m.Schedules().ListScheduleHistory(m.Ctx(), &pb.ListScheduleHistoryRequest{Name: "report"})
				m.Check(err)
				var origins []string
				for _, tick := range history.GetTicks() {
					origins = append(origins, tick.GetOrigin())
				}
				if got := strings.Join(origins, " "); got != tt.origins {
					t.Errorf("got the origins %q, want %q", got, tt.origins)
				}
				m.Trigger("report") // the running copy does not block it
			})
		})
	}
}
