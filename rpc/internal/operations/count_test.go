package operations_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/operations"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestCountStopsAtItsTimeLimit checks that a count that runs out of time is marked incomplete, and that one that needs no scan is exact
// regardless. It runs in real time, because only computation uses up the limit.
func TestCountStopsAtItsTimeLimit(t *testing.T) {
	m := servertest.Start(t)
	const n = 700
	m.Enqueue(rpctest.Some(n, "q")...)
	count := func(where string, within float64) *pb.CountOperationResponse {
		t.Helper()
		out, err := pb.NewOperationServiceClient(m.Conn).CountOperation(m.Ctx(), &pb.CountOperationRequest{
			Action: pb.Operation_cancel, Selection: &pb.Selection{Where: where}, WithinSeconds: within,
		})
		m.Check(err)
		return out
	}
	const slow = `[1].exists(x, x == 1)`
	if out := count(slow, 1e-6); out.GetComplete() || out.GetMatched() >= n {
		t.Errorf("%d in a microsecond, complete: %t", out.GetMatched(), out.GetComplete())
	}
	for _, out := range []*pb.CountOperationResponse{count(slow, 0), count(slow, 3600), count("priority < 10", 1e-6)} {
		if !out.GetComplete() || out.GetMatched() != n || len(out.GetExamples()) != operations.CountExamples {
			t.Errorf("%d of %d, complete: %t, %d examples", out.GetMatched(), n, out.GetComplete(), len(out.GetExamples()))
		}
	}
	_, err := pb.NewOperationServiceClient(m.Conn).CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_cancel, WithinSeconds: -1})
	if err == nil || !strings.Contains(err.Error(), "within_seconds") {
		t.Errorf("less than no time: %v", err)
	}
}
