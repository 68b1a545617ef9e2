package rpc

import (
	"strings"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestStepValuesRequireTheirLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withSupportedLevel(9))
		l := m.leaseNew(m.session("q"))
		m.expectWrite(l, `"kind":"step","name":"a","error":"large","reopen":"always"`, "always requires run")
		m.expectWrite(l, `"kind":"step","name":"a","error":"large","reopen":"always","run":true`, "requires feature level 10")
		_, err := m.queues.SetQueue(t.Context(), &pb.SetQueueRequest{Name: "q", Settings: &pb.QueueSettings{KeepStepValues: true}})
		if err == nil || !strings.Contains(err.Error(), "does not support this yet") {
			t.Errorf("keep_step_values: got %v, want a refusal until the upgrade", err)
		}
	})
}
