package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestUnknownMemoryLimitIsReported(t *testing.T) {
	examine := func(s *rowlockv1.MemoryStatus) *Doctor {
		d := newDoctor()
		d.memory(&member{status: &rowlockv1.GetStatusResponse{NodeId: "n1", Condition: &rowlockv1.Condition{Memory: s}}})
		return d
	}
	// Another member's budget does not protect a member that may be smaller.
	for _, clusterBudget := range []uint64{0, 1 << 30} {
		f := examine(&rowlockv1.MemoryStatus{UsedBytes: 1, ClusterBudgetBytes: clusterBudget}).only(t)
		if f.Grade != Warning || !strings.Contains(f.Fix, "--memory-limit") {
			t.Errorf("cluster budget %d: got %+v, want a warning that names --memory-limit", clusterBudget, f)
		}
	}
	if got := examine(nil).Findings; len(got) != 0 {
		t.Errorf("a version that does not report its memory: got %+v, want no findings", got)
	}
}

func TestTurnsForStepsAreReported(t *testing.T) {
	for used, want := range map[uint64]bool{110 << 20: false, 120 << 20: true} {
		d := newDoctor()
		s := &rowlockv1.MemoryStatus{UsedBytes: used, BudgetBytes: 100 << 20, ClusterBudgetBytes: 100 << 20}
		d.memory(&member{status: &rowlockv1.GetStatusResponse{NodeId: "n1", Condition: &rowlockv1.Condition{Memory: s}}})
		if f := d.only(t); strings.Contains(fmt.Sprint(f), "take turns") != want {
			t.Errorf("%d bytes used: got %+v, want turns to be mentioned: %v", used, f, want)
		}
	}
}

func TestRecentCutsNameTheirQueueOnce(t *testing.T) {
	now := time.Now()
	text := fmt.Sprintf(`# TYPE rowlock_memory_last_cut_timestamp_seconds gauge
rowlock_memory_last_cut_timestamp_seconds{queue="orders"} %d
rowlock_memory_last_cut_timestamp_seconds{queue="repaired"} %d
`, now.Add(-time.Hour).Unix(), now.Add(-25*time.Hour).Unix())
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}

	d := newDoctor()
	d.Now = func() time.Time { return now }
	d.members = []*member{{}, {metrics: families}, {metrics: families}}
	d.cutErrors()
	if f := d.only(t); f.Grade != Warning || !strings.Contains(f.Fix, "--queue orders") {
		t.Errorf("got %+v, want a warning about the queue orders", f)
	}
}

func TestPurgeOfAQueueThatHoldsLittleIsNotAdvised(t *testing.T) {
	for largest, want := range map[int]bool{1 << 20: false, 50 << 20: true} {
		text := fmt.Sprintf(`# TYPE rowlock_memory_largest_queue_bytes gauge
rowlock_memory_largest_queue_bytes{queue="reports"} %d
`, largest)
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}

		s := &rowlockv1.MemoryStatus{UsedBytes: 90 << 20, BudgetBytes: 100 << 20, ClusterBudgetBytes: 100 << 20}
		status := &rowlockv1.GetStatusResponse{NodeId: "n1", Condition: &rowlockv1.Condition{Memory: s}}
		d := newDoctor()
		d.memory(&member{status: status, metrics: families})
		if f := d.only(t); strings.Contains(f.Fix, "purge reports") != want {
			t.Errorf("the largest queue needs %d bytes: got %+v, want advice to purge it: %v", largest, f, want)
		}
	}
}

func TestFullMarginGetsItsOwnAdvice(t *testing.T) {
	for used, want := range map[uint64]bool{120 << 20: false, 125 << 20: true} {
		d := newDoctor()
		s := &rowlockv1.MemoryStatus{UsedBytes: used, BudgetBytes: 100 << 20, ClusterBudgetBytes: 100 << 20}
		d.memory(&member{status: &rowlockv1.GetStatusResponse{NodeId: "n1", Condition: &rowlockv1.Condition{Memory: s}}})
		f := d.only(t)
		for _, phrase := range []string{"even follow-ups", "last stage", "queue pause"} {
			if strings.Contains(f.Found+f.Fix, phrase) != want {
				t.Errorf("%d bytes used: got %+v, want %q to be mentioned: %v", used, f, phrase, want)
			}
		}
	}
}
