package rpc

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestStepValuesRequireTheirLevel(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, rpctest.WithSupportedLevel(9))
		l := m.LeaseNew(m.Session("q"))
		m.ExpectWrite(l, `"kind":"step","name":"a","error":"large","reopen":"always"`, "always requires run")
		m.ExpectWrite(l, `"kind":"step","name":"a","error":"large","reopen":"always","run":true`, "requires feature level 10")
		_, err := m.Queues.SetQueue(t.Context(), &pb.SetQueueRequest{Name: "q", Settings: &pb.QueueSettings{KeepStepValues: true}})
		if err == nil || !strings.Contains(err.Error(), "does not support this yet") {
			t.Errorf("keep_step_values: got %v, want a refusal until the upgrade", err)
		}
	})
}
