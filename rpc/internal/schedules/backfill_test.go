package schedules_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestBackfillReportsFiredTicks backfills around a pause, and then until its own entries have displaced the ticks from the history.
func TestBackfillReportsFiredTicks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c := m.Schedules()
		zero := time.Now().Truncate(10 * time.Second).Add(10 * time.Second)
		tick := func(n int) time.Time { return zero.Add(time.Duration(n) * 10 * time.Second) }
		sleepPast := func(n int) { time.Sleep(time.Until(tick(n).Add(5 * time.Second))) }
		expect := func(req *pb.BackfillScheduleRequest, from, to int, want string) time.Time {
			t.Helper()
			req.Name, req.From, req.To = "s", timestamppb.New(tick(from)), timestamppb.New(tick(to))
			resp, err := c.BackfillSchedule(m.Ctx(), req)
			m.Check(err)
			got := ""
			for _, r := range resp.GetResults() {
				got += map[string]string{"fired": "F", "not_fired": "-", "unknown": "?"}[r.GetHistory()]
			}
			if got != want || int(resp.GetAlreadyFired()) != strings.Count(want, "F") {
				t.Fatalf("ticks %d to %d: got %s and the count %d, want %s", from, to, got, resp.GetAlreadyFired(), want)
			}
			return resp.GetHistorySince().AsTime()
		}
		preview := &pb.BackfillScheduleRequest{DryRun: true}

		sleepPast(0)
		put, err := c.PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
			Name: "s", Spec: &pb.ScheduleSpec{Expression: "@every 10s"}, Task: &pb.NewTask{Queue: "q"}, Overlap: pb.Overlap_allow, HistoryTicks: 16,
		})
		m.Check(err)
		sleepPast(1)
		m.Must(c.PauseSchedule(m.Ctx(), &pb.PauseScheduleRequest{Name: "s"}))
		sleepPast(3)
		m.Must(c.ResumeSchedule(m.Ctx(), &pb.ResumeScheduleRequest{Name: "s"}))
		sleepPast(5)
		if got, want := expect(preview, 0, 5, "?F--FF"), put.GetSchedule().GetCreatedAt().AsTime(); !got.Equal(want) {
			t.Errorf("a complete history starts at %v, want the schedule's creation at %v", got, want)
		}
		for range 2 { // a retry does not count its own tasks
			expect(&pb.BackfillScheduleRequest{RequestId: "once", Rerun: true}, 3, 4, "-F")
		}
		expect(preview, 0, 5, "?F-FFF")

		sleepPast(32) // the 32nd entry drops the first 16, up to tick 16
		if got := expect(preview, 15, 18, "??FF"); !got.Equal(tick(17)) {
			t.Errorf("a trimmed history starts at %v, want %v", got, tick(17))
		}
		expect(&pb.BackfillScheduleRequest{Rerun: true}, -15, 0, strings.Repeat("?", 16))
		expect(preview, -1, 2, "FF??")
		expect(preview, 31, 32, "??")
	})
}

// hourly is a paused schedule of the queue "q" whose tick 0 is its last before it was stored.
type hourly struct {
	*rpctest.Member
	t    *testing.T
	zero time.Time
}

func putHourly(t *testing.T, m *rpctest.Member, req *pb.PutScheduleRequest) hourly {
	t.Helper()
	h := hourly{Member: m, t: t, zero: time.Now().Truncate(time.Hour)}
	req.Name = "s"
	req.Paused = true
	req.Spec = &pb.ScheduleSpec{Expression: "@hourly"}
	if req.GetWorkflow() == nil {
		req.Task = &pb.NewTask{Queue: "q"}
	}
	m.Must(m.Schedules().PutSchedule(m.Ctx(), req))
	return h
}

func (h hourly) tick(n int) time.Time { return h.zero.Add(time.Duration(n) * time.Hour) }

func (h hourly) backfill(req *pb.BackfillScheduleRequest, from, to int) (*pb.BackfillScheduleResponse, error) {
	req.Name = "s"
	req.From = timestamppb.New(h.tick(from))
	req.To = timestamppb.New(h.tick(to))
	req.MaxTicks = 2000
	return h.Schedules().BackfillSchedule(h.Ctx(), req)
}

// expect backfills a range, and returns the ID of each new run. In want, + is a tick that fires, and - one that is skipped.
func (h hourly) expect(req *pb.BackfillScheduleRequest, from, to int, want string) (ids []string) {
	h.t.Helper()
	resp, err := h.backfill(req, from, to)
	h.Check(err)
	got := ""
	for _, r := range resp.GetResults() {
		id := r.GetTaskId() + r.GetWorkflowId()
		ids = append(ids, id)
		if !req.GetDryRun() && r.GetSkipped() == (id != "") {
			h.t.Fatalf("got %v, want it to be either skipped or made", r)
		}
		got += map[bool]string{false: "+", true: "-"}[r.GetSkipped()]
	}
	if got != want {
		h.t.Fatalf("ticks %d to %d: got %s, want %s", from, to, got, want)
	}
	return ids
}

func (h hourly) expectRefusal(from, to int, reason string) {
	h.t.Helper()
	_, err := h.backfill(&pb.BackfillScheduleRequest{}, from, to)
	if fault.Reason(status.Convert(err)) != reason || !strings.Contains(err.Error(), "rerun") {
		h.t.Fatalf("ticks %d to %d: got %v, want %s and the override", from, to, err, reason)
	}
	preview, previewErr := h.backfill(&pb.BackfillScheduleRequest{DryRun: true}, from, to)
	if previewErr != nil || preview.GetRefusal() != status.Convert(err).Message() {
		h.t.Fatalf("got the preview %v and %v, want it to announce %v", preview, previewErr, err)
	}
}

// TestBackfillSkipsFiredTicks checks which outcomes of a run let its tick fire again.
func TestBackfillSkipsFiredTicks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		ids := h.expect(&pb.BackfillScheduleRequest{}, -4, 0, "+++++")
		session := m.Session("q")
		m.CompleteWith(m.LeaseNext(session), nil)
		m.CompleteWith(m.LeaseNext(session), nil)
		m.Kill(m.LeaseNext(session), "broken")
		m.CancelAll(ids[3])
		m.Delete(ids[0]) // its outcome is unknown, as if it had expired

		h.expect(&pb.BackfillScheduleRequest{DryRun: true}, -5, 0, "+--++-")
		first := h.expect(&pb.BackfillScheduleRequest{RequestId: "once"}, -5, 0, "+--++-")
		if again := h.expect(&pb.BackfillScheduleRequest{RequestId: "once"}, -5, 0, "+--++-"); !slices.Equal(again, first) {
			t.Errorf("a retry returned %v, want %v", again, first)
		}
		h.expect(&pb.BackfillScheduleRequest{}, -5, 0, "------")

		reruns := h.expect(&pb.BackfillScheduleRequest{Rerun: true}, -4, -3, "++")
		m.CancelAll(reruns...)
		h.expect(&pb.BackfillScheduleRequest{}, -4, -3, "--") // their first runs did not fail
	})
}

// TestBackfillAroundRegularTicks covers a dead letter that is gone, an unfinished run, a queued tick and a skipped one.
func TestBackfillAroundRegularTicks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		time.Sleep(time.Until(time.Now().Truncate(10 * time.Second).Add(11 * time.Second)))
		m.Must(m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
			Name: "s", Spec: &pb.ScheduleSpec{Expression: "@every 10s"}, Task: &pb.NewTask{Queue: "q"}, Overlap: pb.Overlap_queue_one,
		}))
		from := time.Now()
		time.Sleep(10 * time.Second)
		dead := m.LeaseNext(m.Session("q"))
		m.Kill(dead, "broken")
		m.Delete(dead.GetId())
		time.Sleep(30 * time.Second)

		resp, err := m.Schedules().BackfillSchedule(m.Ctx(), &pb.BackfillScheduleRequest{Name: "s", From: timestamppb.New(from)})
		m.Check(err)
		var got []string
		for _, r := range resp.GetResults() {
			got = append(got, fmt.Sprint(r.GetHistory(), " ", r.GetSkipped()))
		}
		if want := []string{"fired false", "fired true", "due true", "not_fired false"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestBackfillReplacesDeadLetter checks that a tick leaves nothing to retry, and can be backfilled again if its new run dies too.
func TestBackfillReplacesDeadLetter(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		session := m.Session("q")
		id := h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "+")[0]
		for range 2 {
			m.Kill(m.LeaseNext(session), "broken")
			next := h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "+")[0]
			if got := m.Get(id); got.GetState() != pb.Task_cancelled || got.GetReason() != "replaced" {
				t.Fatalf("the earlier run is %v (%s), want it cancelled as replaced", got.GetState(), got.GetReason())
			}
			id = next
		}
	})
}

func TestBackfillOfWorkflows(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{Workflow: aWorkflow()})
		ids := h.expect(&pb.BackfillScheduleRequest{}, -1, 0, "++")
		m.JSON(http.MethodPost, "/v1/workflows/"+ids[0]+":cancel", "{}")
		h.expect(&pb.BackfillScheduleRequest{}, -1, 0, "+-")
	})
}

// TestBackfillBeyondTheHistory uses a range whose own ticks displace each other from the history.
func TestBackfillBeyondTheHistory(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		for range 2 { // a retry is not refused
			h.expect(&pb.BackfillScheduleRequest{RequestId: "week"}, -167, 0, strings.Repeat("+", 168))
		}
		h.expectRefusal(-167, 0, "history_trimmed")
		h.expect(&pb.BackfillScheduleRequest{}, -1, 0, "--")
		h.expect(&pb.BackfillScheduleRequest{Rerun: true}, -167, -166, "++")
	})
}

func TestConcurrentBackfillsFireATickOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		var group sync.WaitGroup
		for range 8 {
			group.Go(func() {
				if _, err := h.backfill(&pb.BackfillScheduleRequest{}, -2, 0); err != nil {
					t.Error(err)
				}
			})
		}
		group.Wait()
		if ids := m.ListAll(&pb.ListTasksRequest{Queue: "q"}); len(ids) != 3 {
			t.Errorf("got %d tasks, want 3", len(ids))
		}
	})
}

// expectPartial checks that a backfill of tick 0 creates nothing, and reports the run and both ways on.
func (h hourly) expectPartial(run, retry string) {
	h.t.Helper()
	for _, dryRun := range []bool{true, false} {
		resp, err := h.backfill(&pb.BackfillScheduleRequest{DryRun: dryRun}, 0, 0)
		h.Check(err)
		r := resp.GetResults()[0]
		text := r.GetError().GetMessage()
		isExplained := strings.Contains(text, run) && strings.Contains(text, retry) && strings.Contains(text, "--rerun")
		if r.GetError().GetReason() != "partly_completed" || !isExplained || r.GetSkipped() || r.GetTaskId()+r.GetWorkflowId() != "" {
			h.t.Fatalf("got %v, want an error that names %s and %q", r, run, retry)
		}
	}
}

func TestBackfillRefusesAPartlyCompletedWorkflow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{Workflow: aWorkflow()})
		run := h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "+")[0]
		session := m.Session("q")
		m.CompleteWith(m.LeaseNext(session), nil)
		last := m.LeaseNext(session)
		m.Kill(last, "declined")
		h.expectPartial(run, "dlq retry --where")
		if got := m.Get(last.GetId()).GetState(); got != pb.Task_dead_letter {
			t.Errorf("the failed step is %v, want it left for a retry", got)
		}

		m.JSON(http.MethodPost, "/v1/workflows/"+run+":cancel", "{}")
		h.expectPartial(run, "dlq retry --where")
		h.expect(&pb.BackfillScheduleRequest{Rerun: true}, 0, 0, "+")
	})
}

func TestBackfillRefusesATaskThatHasCompletedAStep(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		run := h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "+")[0]
		l := m.LeaseNext(m.Session("q"))
		m.Record(l, rpctest.StepOf("bill the first customer", nil))
		m.Kill(l, "declined")
		h.expectPartial(run, "task retry "+run)
	})
}

func TestBackfillSkipsATickWhoseRunWasCopied(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		ids := h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "+")
		m.CancelAll(ids...)
		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: ids}))
		h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "-")
	})
}

func TestCancelledRunIsNotCopiedAfterItsBackfill(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := putHourly(t, m, &pb.PutScheduleRequest{})
		first := h.expect(&pb.BackfillScheduleRequest{}, -1, 0, "++")
		m.CancelAll(first...)
		second := h.expect(&pb.BackfillScheduleRequest{}, 0, 0, "+")
		m.CancelAll(second...)

		resp, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: append(first, second...)})
		m.Check(err)
		for i, r := range resp.GetResults() {
			if refused := strings.Contains(r.GetError().GetMessage(), "a backfill has replaced it"); refused != (i == 1) {
				t.Errorf("run %d: got %v", i, r)
			}
		}
	})
}
