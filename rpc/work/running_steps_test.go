package work_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func leaseStep(l *pb.LeasedTask, name string, age float64) *pb.LeaseStep {
	return &pb.LeaseStep{TaskId: l.GetId(), Token: l.GetToken(), Name: name, AgeSeconds: age}
}

// reportSteps sends a heartbeat that lists one lease.
func reportSteps(m *rpctest.Member, session uint64, l *pb.LeasedTask, steps ...*pb.LeaseStep) error {
	_, err := m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{SessionId: session, Held: held(l), RunningSteps: steps})
	return err
}

// expectStep checks the name and the whole seconds of a task's running step. want is empty for none.
func expectStep(m *rpctest.Member, id, want string) {
	m.T.Helper()
	got := ""
	if step := m.Get(id).GetRunningStep(); step != nil {
		got = fmt.Sprintf("%s %.0f", step.GetName(), step.GetAgeSeconds())
	}
	if got != want {
		m.T.Errorf("got the running step %q, want %q", got, want)
	}
}

func TestRunningStepFollowsHeartbeatsOutsideTheLog(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 2)
		lead, follower := group[0], group[1]
		id := lead.Enqueue(&pb.NewTask{Queue: "q"})[0]
		session := lead.Session("q")
		l := lead.LeaseNext(session)
		lead.Check(reportSteps(lead, session, l))

		applied := lead.Node.Applied()
		lead.Check(reportSteps(follower, session, l, leaseStep(l, "charge", 100)))
		if lead.Node.Applied() != applied {
			t.Error("the report was written to the log")
		}
		time.Sleep(3 * time.Second)
		expectStep(follower, id, "charge 103")
		follower.ExpectCall("GET", "/v1/tasks/"+id, "", `"running_step":{"name":"charge","age_seconds":103`)
		stale, err := follower.Tasks.GetTask(follower.Ctx(), &pb.GetTaskRequest{Id: id, Stale: true})
		if err != nil || stale.GetTask().GetRunningStep() != nil {
			t.Errorf("a stale read returned %v and %v, want no step", stale, err)
		}

		lead.Check(reportSteps(lead, session, l))
		expectStep(lead, id, "")
		if _, body := lead.Call("GET", "/v1/tasks/"+id, ""); strings.Contains(body, "running_step") {
			t.Errorf("a task without a step has the field: %s", body)
		}

		// A leader that returns must not show what it knew in its earlier term.
		lead.Check(reportSteps(lead, session, l, leaseStep(l, "ship", 5)))
		lead.HandOver(group).HandOver(group)
		expectStep(lead, id, "")
	})
}

func TestRunningStepBelongsToOneLease(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		session := m.Session("q")
		first := m.LeaseNext(session)
		m.Check(reportSteps(m, m.Session("other"), first, leaseStep(first, "foreign", 1)))
		expectStep(m, id, "")

		m.Check(reportSteps(m, session, first, leaseStep(first, "charge", 1)))
		expectStep(m, id, "charge 1")
		m.Must(m.Workers.Release(m.Ctx(), &pb.ReleaseRequest{TaskId: id, Token: first.GetToken()}))
		expectStep(m, id, "")
		second := m.LeaseNext(session)
		expectStep(m, id, "")

		// The handler of the first lease may still be running.
		m.Check(reportSteps(m, session, second, leaseStep(second, "ship", 2), leaseStep(first, "charge", 9)))
		expectStep(m, id, "ship 2")
	})
}

func TestRunningStepLastsUntilTheStreamReplacesIt(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		w := m.Work(rpctest.Hello("q"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		l := w.Tasks[0]
		beat := func(b *pb.Beat) {
			want := len(w.Beats) + 1
			w.Send(&pb.WorkRequest{Beat: b})
			w.Until(func() bool { return len(w.Beats) == want })
		}
		beat(&pb.Beat{HasRunningSteps: true, RunningSteps: []*pb.LeaseStep{leaseStep(l, "charge", 7)}})
		beat(&pb.Beat{})
		expectStep(m, id, "charge 7")

		resumed := rpctest.Hello("q")
		resumed.SessionId = w.Welcome.GetSessionId()
		resumed.Held = held(l)
		w = m.Work(resumed, 1)
		beat(&pb.Beat{})
		expectStep(m, id, "")
	})
}

func TestRunningStepsAreValidated(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		session := m.Session("q")
		l := m.LeaseNext(session)
		m.Check(reportSteps(m, session, l, leaseStep(l, "x"+strings.Repeat("é", 500), 1)))

		for _, steps := range [][]*pb.LeaseStep{
			{leaseStep(l, "", 1)},
			{leaseStep(l, "a", -1)},
			{leaseStep(l, "a", math.NaN())},
			{leaseStep(l, "a", 1e30)},
			{{TaskId: "?", Name: "a"}},
			slices.Repeat([]*pb.LeaseStep{leaseStep(l, "a", 1)}, message.MaxHeld+1),
		} {
			err := reportSteps(m, session, l, steps...)
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "running_steps") {
				t.Errorf("%v: got %v, want an error that names the field", steps[0], err)
			}
		}
		expectStep(m, id, "x"+strings.Repeat("é", 127)+" 1")
	})
}

// A viewer can list the names of recorded steps, so the name of a running one is not redacted either.
func TestRunningStepIsShownToViewersOfItsQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		m := group[0]
		admin := rpctest.WithToken(m.Ctx(), root)
		m.Must(m.Tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: rpctest.Some(1, "q")}))
		opened, err := m.Workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: rpctest.Hello("q").GetWorker()})
		m.Check(err)
		leased, err := m.Workers.Lease(admin, &pb.LeaseRequest{SessionId: opened.GetSessionId(), WaitSeconds: 5})
		m.Check(err)
		l := leased.GetTasks()[0]
		m.Must(m.Workers.Heartbeat(admin, &pb.HeartbeatRequest{
			SessionId: opened.GetSessionId(), Held: held(l), RunningSteps: []*pb.LeaseStep{leaseStep(l, "charge", 1)},
		}))

		for queue, want := range map[string]string{"q": "charge", "other": ""} {
			viewer, err := pb.NewAccessServiceClient(m.Conn).CreateToken(admin, &pb.CreateTokenRequest{
				Name: queue, Grants: []*pb.Grant{{Role: "viewer", Queues: []string{queue}}},
			})
			m.Check(err)
			got, err := m.Tasks.GetTask(rpctest.WithToken(m.Ctx(), viewer.GetSecret()), &pb.GetTaskRequest{Id: l.GetId()})
			if got.GetTask().GetRunningStep().GetName() != want {
				t.Errorf("a viewer of %s got %v and %v, want the step %q", queue, got, err, want)
			}
		}
	})
}
