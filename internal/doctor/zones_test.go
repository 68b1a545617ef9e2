package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestDifferentZoneDataIsReported(t *testing.T) {
	for versions, want := range map[[3]string]string{
		{"2026f", "2026f", "2026f"}:   "",
		{"2026f", "", "2026f"}:        "", // 0.12.0 reports no version
		{"2026f", "", "2027a"}:        "n0 has 2026f, n2 has 2027a",
		{"2026f", "unknown", "2026f"}: "n1 has unknown",
	} {
		d := newDoctor()
		for i, version := range versions {
			status := &rowlockv1.GetStatusResponse{NodeId: fmt.Sprint("n", i), TimeZoneData: version}
			d.members = append(d.members, &member{status: status})
		}
		d.compareMembers()

		var got string
		for _, f := range d.Findings {
			if f.Subject == "time zones" && f.Grade == Warning {
				got = f.Found
			}
		}
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", versions, got, want)
		}
	}
}
