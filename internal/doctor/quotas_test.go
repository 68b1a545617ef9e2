package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestFullAndOversizedQuotasAreReported(t *testing.T) {
	d := newDoctor()
	for _, q := range []*rowlockv1.Quota{
		{Pattern: "full.*", Limits: &rowlockv1.QuotaLimits{Queues: 10}, Use: &rowlockv1.QuotaUse{Queues: 9, Schedules: 5}},
		{Pattern: "fine.*", Limits: &rowlockv1.QuotaLimits{MemoryBytes: 100, HistoryBytes: 100}, Use: &rowlockv1.QuotaUse{HistoryBytes: 100}},
		{Pattern: "large.*", Limits: &rowlockv1.QuotaLimits{MemoryBytes: 2000}},
	} {
		d.quota(q, 1000)
	}
	var got []string
	for _, f := range d.Findings {
		_, command, _ := strings.Cut(f.Fix, ": ")
		got = append(got, command)
	}
	if want := []string{"rowlock quota set 'full.*' --max-queues N", "rowlock quota set 'large.*' --max-memory N"}; !slices.Equal(got, want) {
		t.Errorf("got the remedies %q, want %q", got, want)
	}
}
