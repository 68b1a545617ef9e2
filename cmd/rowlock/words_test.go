package main

import (
	"strings"
	"testing"
)

// TestWordsForNumbers checks that a numeric flag accepts a word that has a numeric equivalent, and otherwise describes its valid values.
func TestWordsForNumbers(t *testing.T) {
	for _, c := range []struct{ line, flag, want string }{
		{"queue set q --timeout none", "timeout", "0s"},
		{"queue set q --max-tasks=Unlimited", "max-tasks", "0"},
		{"queue set q --max-bytes none", "max-bytes", ""},
		{"task wait 1 --wait-timeout never", "wait-timeout", "0s"},
		{"dlq retry --rate unlimited", "rate", "0"},
		{"schedule put s q --every day", "every", "1d"},
		{"enqueue q --priority 9", "priority", "9"},
		{"enqueue q --priority high", "", "0 (lowest) to 9 (highest)"},
		{"enqueue q --priority 10", "", "0 (lowest) to 9 (highest)"},
		{"task retry 1 --priority -1", "", "0 (lowest) to 9 (highest)"},
		{"enqueue q --timeout none", "", "such as 90s, 5m, 2h or 7d; omit it for the queue's"},
		{"enqueue q --max-attempts unlimited", "", "up to 10000"},
		{"enqueue q --delay tomorrow", "", "or a time with --at"},
		{"task list --limit all", "", "or --all"},
		{"enqueue q --delay 90", "", "with its unit"},
		{"schedule put s q --every tuesday", "", "want a duration such as"},
	} {
		cmd, rest, err := rootCommand(testProgram()).Find(strings.Fields(c.line))
		if err != nil {
			t.Fatal(err)
		}
		switch err := cmd.ParseFlags(rest); {
		case c.flag == "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: %v, want %q", c.line, err, c.want)
		case c.flag != "" && err != nil:
			t.Errorf("%s: %v", c.line, err)
		case c.flag != "" && cmd.Flags().Lookup(c.flag).Value.String() != c.want:
			t.Errorf("%s: %s, want %s", c.line, cmd.Flags().Lookup(c.flag).Value, c.want)
		}
	}
}
