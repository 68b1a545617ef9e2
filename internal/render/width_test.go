package render

import (
	"strings"
	"testing"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestTablesFitTerminals checks that common lists fit common terminal widths without truncating IDs and times, and that other output is not
// narrowed.
func TestTablesFitTerminals(t *testing.T) {
	long := sampleTask()
	long.Errors[0].Message = strings.Repeat("no route to host ", 20)
	tasks := func(table *Table) { Tasks(now)(table, NewTasks([]*rowlockv1.Task{long, {Id: "000000000001B"}})) }
	queues := func(table *Table) {
		Queues(now)(table, []Queue{{Name: "mail", CompletedTotal: 123456}})
	}
	for _, c := range []struct {
		name  string
		fill  func(*Table)
		line  int
		whole []string
	}{
		{"tasks", tasks, 80, []string{"000000000001A", "000000000001B", "dead_letter", "PRIORITY"}},
		{"tasks", tasks, 100, []string{"000000000001A", "welcome", "attempts_exhausted: "}},
		{"queues", queues, 80, []string{"mail", "123456", "LETTER"}},
	} {
		var table Table
		c.fill(&table)
		shown := table.text(c.line)
		for line := range strings.Lines(shown) {
			if n := text.StringWidth(strings.TrimRight(line, "\n")); n > c.line {
				t.Errorf("%s in %d characters: a line of %d in\n%s", c.name, c.line, n, shown)
			}
		}
		for _, part := range c.whole {
			if !strings.Contains(shown, part) {
				t.Errorf("%s in %d characters: no %s in\n%s", c.name, c.line, part, shown)
			}
		}
	}
	var free Table
	queues(&free)
	if shown := free.text(0); !strings.Contains(shown, "DEAD LETTER   COMPLETED   WORKERS   OLDEST") {
		t.Errorf("the table was narrowed without a width limit:\n%s", shown)
	}
}
