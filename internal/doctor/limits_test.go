package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rowlock/rowlock/task"
)

// TestEveryLimitIsReported covers the limits that the state machine reports.
func TestEveryLimitIsReported(t *testing.T) {
	for _, u := range task.NewMachine().View().Usage() {
		if got := limitFindings(t, u, u.Max/2, time.Second); len(got) != 0 {
			t.Errorf("%s, half used: %+v", u.Name, got)
		}
		if got := limitFindings(t, u, u.Max*9/10, time.Second); len(got) != 1 || got[0].Fix != limitAdvices[u.Name].fix {
			t.Errorf("%s, nearly reached: %+v", u.Name, got)
		}
		if got := limitFindings(t, u, u.Max, 365*24*time.Hour); (len(got) == 0) != u.Evicts {
			t.Errorf("%s, reached slowly: %+v", u.Name, got)
		}
	}
}

func limitFindings(t *testing.T, u task.Usage, used uint64, window time.Duration) []Finding {
	gauge := func(name string, value any) string {
		return fmt.Sprintf("# TYPE rowlock_limit_%[1]s gauge\nrowlock_limit_%[1]s{limit=%q} %d\n", name, u.Name, value)
	}
	text := gauge("used", used) + gauge("max", u.Max)
	if u.Evicts {
		text += gauge("oldest_timestamp_seconds", noon.Add(-window).Unix())
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	values, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	d := newDoctor()
	d.clusterLimits(values)
	return d.Findings
}
