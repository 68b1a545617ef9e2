package tasks_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// deadWithKey makes n dead letters with one unique key, one after another.
func deadWithKey(m *rpctest.Member, n int, key string, mode pb.UniqueMode) (ids []string) {
	session := m.Session("q")
	for range n {
		ids = append(ids, m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: key, UniqueMode: mode})...)
		m.Kill(m.LeaseNext(session), "declined")
	}
	return ids
}

func wantGuarded(t *testing.T, r *pb.TaskResult, reason string, says ...string) {
	t.Helper()
	for _, text := range says {
		if e := r.GetError(); e.GetReason() != reason || !strings.Contains(e.GetMessage(), text) {
			t.Errorf("got %v, want the reason %s and %q", r, reason, text)
		}
	}
}

func TestRetryByIDKeepsUniqueKeys(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		invoices := deadWithKey(group[0], 2, "invoice", pb.UniqueMode_reject)
		prices := deadWithKey(group[0], 2, "price", pb.UniqueMode_replace)
		m := group[0].HandOver(group)

		results := retryWith(m, retryOptions{}, append(invoices, prices...)...)
		wantRetried(t, results[0])
		wantGuarded(t, results[1], "unique_taken", "task "+invoices[0]+" holds its unique key", "retry it again", "keep_dependencies=false")
		wantGuarded(t, results[2], "outdated", "outdated", "keep_dependencies=false")
		wantRetried(t, results[3])
		wantGuarded(t, correctWith(m, retryOptions{}, prices[0])[0], "outdated", "outdated")
		if got := m.FirstReason(invoices[1]).GetMessage(); !strings.Contains(got, "a retry skips it, because task "+invoices[0]) {
			t.Errorf("the explanation is %q", got)
		}

		for _, r := range retryWith(m, retryOptions{keepDependencies: new(false)}, invoices[1], prices[0]) {
			wantRetried(t, r)
		}
	})
}

func TestBulkRetryKeepsUniqueKeys(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		deadWithKey(m, 4, "invoice", pb.UniqueMode_reject)
		deadWithKey(m, 3, "price", pb.UniqueMode_replace)
		sel := &pb.Selection{Queue: "q"}
		count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, Selection: sel})
		if err != nil || count.GetMatched() != 7 || count.GetKeyHeld() != 3 || count.GetOutdated() != 2 {
			t.Errorf("got the forecast %v, error %v", count, err)
		}

		out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: sel})
		m.Check(err)
		if op := m.AwaitOperation(out.GetOperation().GetId()); op.GetChanged() != 2 || op.GetKeyHeld() != 3 || op.GetOutdated() != 2 {
			t.Errorf("got %v", op)
		}
	})
}

func TestReplacedTaskNeedsTheOverride(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		price := &pb.NewTask{Queue: "q", UniqueKey: "price", UniqueMode: pb.UniqueMode_replace}
		old := m.Enqueue(price, price)[0]
		m.CompleteWith(m.LeaseNext(m.Session("q")), nil)

		wantGuarded(t, retry(retryOptions{}, old)[0], "wrong_state", "replaced", "unfinished_only=false")
		wantState(m, retry(anyway(), old)[0].GetNewId(), pb.Task_pending)
	})
}

func TestCancelledTaskStaysOutdated(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		prices := deadWithKey(m, 2, "price", pb.UniqueMode_replace)
		m.CancelAll(prices...)
		wantGuarded(t, retry(retryOptions{}, prices[0])[0], "wrong_state", "replaced", "unfinished_only=false")
		wantRetried(t, retry(retryOptions{}, prices[1])[0])
	})
}
