package rpc

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestBackfillReportsFiredTicks backfills around a pause, and then until its own entries have displaced the ticks from the history.
func TestBackfillReportsFiredTicks(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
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
			expect(&pb.BackfillScheduleRequest{RequestId: "once"}, 3, 4, "-F")
		}
		expect(preview, 0, 5, "?F-FFF")

		sleepPast(32) // the 32nd entry drops the first 16, up to tick 16
		if got := expect(preview, 15, 18, "??FF"); !got.Equal(tick(17)) {
			t.Errorf("a trimmed history starts at %v, want %v", got, tick(17))
		}
		expect(&pb.BackfillScheduleRequest{}, -15, 0, strings.Repeat("?", 16))
		expect(preview, -1, 2, "FF??")
		expect(preview, 31, 32, "??")
	})
}
