package render

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestMemberThatCatchesUpIsNotOK covers the list of a leader before 0.4.0, which reports such a member as healthy.
func TestMemberThatCatchesUpIsNotOK(t *testing.T) {
	for want, condition := range map[string]*rowlockv1.Condition{"ok": {Follows: true}, "lags": {}, "lags by 7 s": {BehindSeconds: 7}} {
		m := NewMembers([]*rowlockv1.MemberState{{Reachable: true, Healthy: true, Condition: condition}})[0]
		if got := m.health(); got != want || m.Healthy != (want == "ok") {
			t.Errorf("got %q and healthy: %t, want %q", got, m.Healthy, want)
		}
	}
}
