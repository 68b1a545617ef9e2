package operations_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestExcludedTasksAreLeftAlone excludes more tasks than fit in a filter. The filters take the paths on which
// a scan counts or selects whole groups of tasks, and the one on which it evaluates each.
func TestExcludedTasksAreLeftAlone(t *testing.T) {
	for name, where := range map[string]string{"none": "", "groups": `queue == "q"`, "each": `size(id) > 1`} {
		for _, state := range []pb.Task_State{pb.Task_pending, pb.Task_cancelled} {
			t.Run(name+"/"+state.String(), func(t *testing.T) {
				servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) { deleteAllExcept300(t, m, state, where) })
			})
		}
	}
}

func deleteAllExcept300(t *testing.T, m *rpctest.Member, state pb.Task_State, where string) {
	ids := m.Enqueue(rpctest.Some(310, "q")...)
	if state == pb.Task_cancelled {
		m.CancelAll(ids...)
	}
	kept := ids[4:304]
	unchecked := append([]string{kept[7], "0000000ZZZZZZ"}, kept...) // unsorted, with a duplicate and an unknown ID
	sel := &pb.Selection{Queue: "q", States: []pb.Task_State{state}, Where: where, ExcludeIds: unchecked}

	count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_delete, Selection: sel})
	isKept := func(example *pb.Task) bool { return slices.Contains(kept, example.GetId()) }
	if err != nil || count.GetMatched() != 10 || slices.ContainsFunc(count.GetExamples(), isKept) {
		t.Errorf("counted %v, error %v; want the 10 other tasks", count, err)
	}

	out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_delete, Selection: sel})
	m.Check(err)
	if op := m.AwaitOperation(out.GetOperation().GetId()); op.GetChanged() != 10 || op.GetExcluded() != 301 {
		t.Errorf("got %v, want 10 changed and 301 excluded", op)
	}
	if left := m.ListAll(&pb.ListTasksRequest{States: sel.GetStates()}); !slices.Equal(left, kept) {
		t.Errorf("%d tasks are left, want exactly the %d excluded ones", len(left), len(kept))
	}
}

func TestExclusionsSurviveAChangeOfLeader(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		group := m.Grow(2)
		ids := m.Enqueue(rpctest.Some(30, "q")...)
		sel := &pb.Selection{Queue: "q", ExcludeIds: ids[:2]} // a deletion reaches the oldest tasks last
		out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_delete, Selection: sel, Rate: 2})
		m.Check(err)
		for id, want := range map[string]bool{ids[0]: false, ids[2]: true} {
			explained, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
			m.Check(err)
			if got := slices.ContainsFunc(explained.GetReasons(), func(r *pb.Reason) bool { return r.GetCode() == "operation" }); got != want {
				t.Errorf("task %s is explained by %v; want the operation among them: %t", id, explained.GetReasons(), want)
			}
		}

		next := m.HandOver(group)
		next.AwaitOperation(out.GetOperation().GetId())
		if left := next.ListAll(&pb.ListTasksRequest{}); !slices.Equal(left, ids[:2]) {
			t.Errorf("got the tasks %v, want %v", left, ids[:2])
		}
	})
}

func TestLimitOfExclusions(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		var ids []string
		for id := range task.ID(task.MaxExcluded) {
			ids = append(ids, (1<<50 + id).String())
		}
		start := func(ids []string) error {
			_, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_cancel, Selection: &pb.Selection{ExcludeIds: ids}})
			return err
		}
		m.Check(start(ids))
		if err := start(append(ids, "0000000000001")); err == nil {
			t.Error("a list beyond the limit was accepted")
		}
		if err := start([]string{"row 7"}); err == nil || !strings.Contains(err.Error(), `selection.exclude_ids[0] "row 7"`) {
			t.Errorf("got %v for an invalid ID", err)
		}
	})
}
