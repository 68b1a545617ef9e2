package render

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

func TestGroupOfCutErrorsIsMarked(t *testing.T) {
	whole := "connection refused " + strings.Repeat("x", 300)
	for message, want := range map[string]bool{whole: false, whole[:100] + "… (cut to save memory)": true} {
		var table Table
		Groups(time.Now())(&table, []client.DeadLetterGroup{{Tasks: 1, ExampleError: message}})
		var out strings.Builder
		if err := table.Write(&out); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(out.String(), "(cut) connection refused"); got != want {
			t.Errorf("marked: got %v, want %v:\n%s", got, want, &out)
		}
	}
}
