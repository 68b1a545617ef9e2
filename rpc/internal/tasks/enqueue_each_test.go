package tasks_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// requestEach returns a request with one task for each ID. The ID is also the task's kind.
func requestEach(queue string, ids ...string) *pb.EnqueueRequest {
	req := &pb.EnqueueRequest{RequestIds: ids, FirstSentAt: timestamppb.Now()}
	for _, id := range ids {
		req.Tasks = append(req.Tasks, &pb.NewTask{Queue: queue, Kind: id})
	}
	return req
}

// enqueueResults returns the task IDs of a request's results, and their reasons, separated by commas.
func enqueueResults(m *rpctest.Member, req *pb.EnqueueRequest) (ids []string, reasons string) {
	m.T.Helper()
	resp, err := m.Tasks.Enqueue(m.Ctx(), req)
	m.Check(err)
	var all []string
	for _, r := range resp.GetResults() {
		ids = append(ids, r.GetTaskId())
		all = append(all, r.GetError().GetReason())
	}
	return ids, strings.Join(all, ",")
}

func TestTasksWithTheirOwnIDsCanBeRegrouped(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		alone := func(id string) string {
			ids, _ := enqueueResults(m, &pb.EnqueueRequest{RequestId: id, Tasks: []*pb.NewTask{{Queue: "q", Kind: id}}})
			return ids[0]
		}
		b := alone("b")
		first, _ := enqueueResults(m, requestEach("q", "a", "b", "c"))
		second, _ := enqueueResults(m, requestEach("q", "c", "d"))
		got := []string{first[0], first[1], first[2], second[0], second[1]}
		if want := []string{alone("a"), b, alone("c"), alone("c"), alone("d")}; !slices.Equal(got, want) || m.Enqueued("q") != 4 {
			t.Errorf("got the results %v and %d tasks, want %v and 4", got, m.Enqueued("q"), want)
		}
	})
}

func TestTasksWithTheirOwnIDsAreRefusedSeparately(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		parent := m.Enqueue(&pb.NewTask{Queue: "parents"})
		m.CompleteWith(m.LeaseNext(m.Session("parents")), nil)
		enqueueResults(m, &pb.EnqueueRequest{RequestId: "used", Tasks: rpctest.Some(1, "other")})
		m.SetQueue("q", &pb.QueueSettings{MaxTasks: 1})

		req := requestEach("q", "used", "fits", "late", "orphan", "child")
		req.Tasks[3] = &pb.NewTask{Queue: "other", DependsOn: []string{missingID}}
		req.Tasks[4] = &pb.NewTask{Queue: "other", DependsOn: parent}
		const want = "request_id_used,,queue_full,not_found,"
		if _, got := enqueueResults(m, req); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		m.SetQueue("q", &pb.QueueSettings{MaxTasks: 10})
		enqueueResults(m, req)
		if m.Enqueued("q") != 2 || m.Enqueued("other") != 2 {
			t.Errorf("after a retry with room, the queues have %d and %d tasks, want 2 each", m.Enqueued("q"), m.Enqueued("other"))
		}
	})
}

func TestTasksWithTheirOwnIDsDoNotShareARate(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQuota("q", &pb.QuotaLimits{Rate: &pb.Rate{Tasks: 2, PerSeconds: 3600}})
		for range 2 { // the replayed tasks must not exempt the third
			if _, got := enqueueResults(m, requestEach("q", "a", "b", "c")); got != ",,rate_limited" {
				t.Errorf("got %q, want only the third task to be refused", got)
			}
		}
	})
}

func TestRequestIDsAreChecked(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		longAgo := timestamppb.New(time.Now().Add(-25 * time.Hour))
		enqueueResults(m, requestEach("q", "a"))
		for want, spoil := range map[string]func(*pb.EnqueueRequest){
			"1 IDs for 2 tasks":         func(r *pb.EnqueueRequest) { r.RequestIds = r.GetRequestIds()[:1] },
			"mutually exclusive":        func(r *pb.EnqueueRequest) { r.RequestId = "r" },
			"first_sent_at is required": func(r *pb.EnqueueRequest) { r.FirstSentAt = nil },
			"[0] must have 1 to 64":     func(r *pb.EnqueueRequest) { r.RequestIds[0] = "" },
			"[1] must have 1 to 64":     func(r *pb.EnqueueRequest) { r.RequestIds[1] = strings.Repeat("x", 65) },
			"repeats an earlier ID":     func(r *pb.EnqueueRequest) { r.RequestIds[1] = "a" },
			"too long ago":              func(r *pb.EnqueueRequest) { r.FirstSentAt = longAgo },
		} {
			req := requestEach("q", "a", "b")
			spoil(req)
			if _, err := m.Tasks.Enqueue(m.Ctx(), req); err == nil || !strings.Contains(err.Error(), want) || m.Enqueued("q") != 1 {
				t.Errorf("got %v and %d tasks, want %q and 1", err, m.Enqueued("q"), want)
			}
		}
	})
}
