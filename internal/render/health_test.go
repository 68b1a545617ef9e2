package render

import (
	"strings"
	"testing"
	"time"
)

// TestVerdictIsSpelledAsInTheAPI checks that a list shows the word that the documentation and JSON output use.
func TestVerdictIsSpelledAsInTheAPI(t *testing.T) {
	h := ScheduleHealth{Health: Health{Verdict: "no_worker"}}
	if got := h.short(); got != "no_worker" {
		t.Errorf("got %q, want no_worker", got)
	}
}

func TestQueueWarningsAreMarked(t *testing.T) {
	for _, tt := range []struct{ verdict, failing, hung, get, list string }{
		{"ok", "", "", "health ok ", "q open 0"},
		{"ok", "x", "", "health warning failing x", "q open,failing 0"},
		{"busy", "", "x", "health busy, with a warning hung x", "q open,hung 0"},
	} {
		q := Queue{Name: "q", Health: QueueHealth{Health: Health{Verdict: tt.verdict}, FailingWarning: tt.failing, HungWarning: tt.hung}}
		var get, list Table
		q.Table(&get, time.Now())
		Queues(time.Now())(&list, []Queue{q})
		for want, table := range map[string]*Table{tt.get: &get, tt.list: &list} {
			var out strings.Builder
			table.Write(&out)
			if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, want) {
				t.Errorf("got %q, want %q in it", got, want)
			}
		}
	}
}
