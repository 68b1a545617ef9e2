package operations_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestOperationNamesItsCauseAfterTheTasksAreGone(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.DeadLetter("q", m.Session("q"), "disk full", "Traceback:\n  File \"a.py\"\nKeyError: 'to'", "no route")
		cause := fmt.Sprintf("fingerprint == %q", m.Get(ids[1]).GetFingerprint())
		for _, step := range []struct{ where, want string }{
			{cause + " && priority >= 0", "KeyError: 'to'"},
			{cause, ""}, // its tasks are gone
			{cause + ` || error == "no route"`, ""},
		} {
			sel := &pb.Selection{States: []pb.Task_State{pb.Task_dead_letter}, Where: step.where}
			out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_delete, Selection: sel})
			m.Check(err)
			if got := m.AwaitOperation(out.GetOperation().GetId()).GetCause(); got != step.want {
				t.Errorf("%s: got the cause %q, want %q", step.where, got, step.want)
			}
		}
	})
}
