package rpc

import (
	"math"
	"net/http"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestStoredValuesBreakNoList stores values that no request can carry, and reads them through gRPC and HTTP.
func TestStoredValuesBreakNoList(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		stored := []task.NewTask{
			{Queue: "q", Kind: "k\xff", FairKey: "\xc3", Labels: []task.Label{{Key: "a\xff", Value: "b\xff"}}},
			{Queue: "q", Kind: "k", RunAt: math.MaxInt64 - 1, TTL: math.MaxInt64, Timeout: math.MaxInt64},
			{Queue: "q", Kind: "k", RunAt: math.MinInt64, UniqueKey: "u", UniqueWindow: math.MaxInt64},
		}
		m.Must(node.Propose(m.Ctx(), m.Node, &task.Enqueue{Tasks: stored}, false))
		list, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{})
		if err != nil || len(list.GetTasks()) != len(stored) {
			t.Fatalf("got %v and error %v, want %d tasks", list, err, len(stored))
		}
		if got := list.GetTasks()[0]; got.GetKind() != "k\uFFFD" || got.GetLabels()["a\uFFFD"] != "b\uFFFD" {
			t.Errorf("got %v, want U+FFFD in place of the invalid bytes", got)
		}
		paths := []string{"/v1/tasks", "/v1/tasks:search", "/v1/queues", "/v1/queues/q", "/v1/activity"}
		var ids []string
		for _, x := range list.GetTasks() {
			paths, ids = append(paths, "/v1/tasks/"+x.GetId(), "/v1/tasks/"+x.GetId()+":explain"), append(ids, x.GetId())
		}
		for _, path := range paths {
			if code, body := m.Call(http.MethodGet, path, ""); code != http.StatusOK {
				t.Errorf("GET %s: got %d %s, want 200", path, code, body)
			}
		}
		m.Delete(ids...)
		for _, r := range m.Import(&pb.ImportTasksRequest{Tasks: list.GetTasks()}) {
			if r.GetError() != nil {
				t.Errorf("import: got %v, want no error", r)
			}
		}
		if got := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q"), MaxTasks: 3}); len(got) != 2 {
			t.Errorf("got the leases %v, want the 2 tasks that are due", got)
		}
	})
}

// TestClampedExpiryDoesNotShortenTTL checks that a task that was parked in the year 9999 does not expire early after an export and import.
func TestClampedExpiryDoesNotShortenTTL(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		parked := timestamppb.New(time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC))
		id := m.Enqueue(&pb.NewTask{Queue: "q", Kind: "k", RunAt: parked, TtlSeconds: 86400})[0]
		exported := m.Get(id)
		m.Delete(id)
		m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{exported}})
		m.Must(m.Tasks.RescheduleTask(m.Ctx(), &pb.RescheduleTaskRequest{Id: id, DelaySeconds: 60}))
		got := m.Get(id)
		if ttl := got.GetExpiresAt().AsTime().Sub(got.GetRunAt().AsTime()); ttl < 24*time.Hour {
			t.Errorf("got a TTL of %s, want at least 24h", ttl)
		}
	})
}
