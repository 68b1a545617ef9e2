package render

import (
	"strings"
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

func TestDamagedMemberIsShownWithItsRemedy(t *testing.T) {
	damage := &rowlockv1.Damage{Problem: "bad checksum", Confirmed: true, Remedy: "rebuild it"}
	list := NewMembers([]*rowlockv1.MemberState{
		{Member: &rowlockv1.Member{Id: "n0"}, Reachable: true, Healthy: true, Condition: &rowlockv1.Condition{Follows: true}},
		{Member: &rowlockv1.Member{Id: "n1"}, Reachable: true, Healthy: true, Condition: &rowlockv1.Condition{Follows: true, Damage: damage}},
	})
	var remedies Table
	var text strings.Builder
	DamageRemedies(&remedies, list)
	remedies.Write(&text)
	if got := list[1].health() + ", " + text.String(); got != "damaged, n1: bad checksum: rebuild it\n" {
		t.Errorf("got %q", got)
	}
}
