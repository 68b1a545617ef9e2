package render

import "testing"

func TestAuditShowsOnlyTrueCounts(t *testing.T) {
	for _, c := range []struct {
		record AuditRecord
		want   string
	}{
		{AuditRecord{Action: "delete tasks", Changed: 10}, "10"},
		{AuditRecord{Action: "purge queue", Changed: 10}, "10"},
		{AuditRecord{Action: "lift hold"}, "0"},
		{AuditRecord{Action: "start operation delete", Changed: 1}, "-"},
		{AuditRecord{Action: "hold tasks", Changed: 1}, "-"},
		{AuditRecord{Action: "set key limits", Changed: 1}, "-"},
		{AuditRecord{Action: "remove member", Outcome: "done"}, "-"},
	} {
		if got := c.record.shownCount(); got != c.want {
			t.Errorf("%s: got %s, want %s", c.record.Action, got, c.want)
		}
	}
}
