package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestFullAndOversizedQuotasAreReported(t *testing.T) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	values, err := parser.TextToMetricFamilies(strings.NewReader(`# TYPE rowlock_quota_used gauge
rowlock_quota_used{quota="full.*",limit="queues"} 9
rowlock_quota_used{quota="fine.*",limit="memory_bytes"} 10
rowlock_quota_used{quota="fine.*",limit="history_bytes"} 100
# TYPE rowlock_quota_max gauge
rowlock_quota_max{quota="full.*",limit="queues"} 10
rowlock_quota_max{quota="fine.*",limit="memory_bytes"} 100
rowlock_quota_max{quota="fine.*",limit="history_bytes"} 100
rowlock_quota_max{quota="large.*",limit="memory_bytes"} 2000
`))
	if err != nil {
		t.Fatal(err)
	}
	d, memory := newDoctor(), &rowlockv1.MemoryStatus{ClusterBudgetBytes: 1000}
	d.quotas(&member{values: values, status: &rowlockv1.GetStatusResponse{Condition: &rowlockv1.Condition{Memory: memory}}})
	var got []string
	for _, f := range d.Findings {
		_, command, _ := strings.Cut(f.Mend, ": ")
		got = append(got, command)
	}
	if want := []string{"rowlock quota set 'full.*' --max-queues N", "rowlock quota set 'large.*' --max-memory N"}; !slices.Equal(got, want) {
		t.Errorf("got the remedies %q, want %q", got, want)
	}
}
