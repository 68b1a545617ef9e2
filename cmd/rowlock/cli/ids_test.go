package cli

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// TestShortIDs checks that an ID is accepted without its leading zeros, and that truncated IDs and words are rejected.
func TestShortIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		whole := task.ID(rapid.Uint64Range(1, 1<<48-1).Draw(t, "id")).String()
		short := strings.TrimLeft(whole, "0")
		if got, err := TaskID(short); err != nil || got != whole {
			t.Fatalf("%s is read as %q, %v", short, got, err)
		}
		for n := range len(whole) {
			if got, err := TaskID(whole[:n]); err == nil {
				t.Fatalf("%s, the beginning of %s, is read as %s", whole[:n], whole, got)
			}
		}
	})
	for _, word := range []string{"", "0", "all", "ALL", "every", "mail", "test", "dead", "*", "1 2", "-1"} {
		if got, err := TaskID(word); err == nil {
			t.Errorf("%q is read as task %s", word, got)
		}
	}
}
