package doctor

import (
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

func TestLeakedWatchesAreReported(t *testing.T) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	values, err := parser.TextToMetricFamilies(strings.NewReader(`# TYPE rowlock_watchers gauge
rowlock_watchers 256
# TYPE rowlock_task_waiters gauge
rowlock_task_waiters 256
`))
	if err != nil {
		t.Fatal(err)
	}
	d := newDoctor()
	d.streams(&member{metrics: values})
	if len(d.Findings) != 1 || !strings.HasPrefix(d.Findings[0].Found, "256 watches") {
		t.Errorf("got %v, want one finding, about the watches", d.Findings)
	}
}
