package message

import (
	"slices"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestStoredActionsKeepTheirEffects uses the actions as released versions have stored them.
func TestStoredActionsKeepTheirEffects(t *testing.T) {
	for effect, c := range map[string]struct {
		has  func(AuditAction) bool
		want []AuditAction
	}{
		"counts": {AuditAction.CountsTasks, []AuditAction{
			"cancel batch", "cancel tasks", "cancel workflow", "correct tasks", "delete tasks", "edit tasks", "import tasks",
			"move tasks", "purge queue", "reset tasks", "retry tasks",
		}},
		"removes": {AuditAction.RemovesTasks, []AuditAction{
			"cancel batch", "cancel tasks", "cancel workflow", "delete queue", "delete tasks", "purge queue",
			"start operation cancel", "start operation delete",
		}},
		"removes from one queue": {AuditAction.RemovesFromOneQueue, []AuditAction{"delete queue", "purge queue"}},
	} {
		var got []AuditAction
		for action := range auditEffects {
			if c.has(action) {
				got = append(got, action)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", effect, got, c.want)
		}
	}
}

func TestEveryOperationHasAnAction(t *testing.T) {
	for number, name := range pb.Operation_Action_name {
		if action := pb.Operation_Action(number); action != pb.Operation_unset && !OperationAction(action).StartsOperation() {
			t.Errorf("auditEffects lacks the operation %s", name)
		}
	}
}
