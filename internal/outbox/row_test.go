package outbox

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
)

// Rows must keep their order until the servers are upgraded, instead of being refused one by one.
func TestOldClusterRefusesNoRow(t *testing.T) {
	for reason, want := range map[string]bool{protocol.ReasonOldCluster: true, "feature_level": false} {
		if got := affectsAllRows(&client.Error{Code: codes.FailedPrecondition, Reason: reason}); got != want {
			t.Errorf("%s affects all rows: got %t, want %t", reason, got, want)
		}
	}
}
