package cli

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// TestPrintUsage checks that a command's own flags precede the shared flags, that each flag appears once, and that lines fit the terminal.
func TestPrintUsage(t *testing.T) {
	root := &cobra.Command{Use: "program"}
	root.PersistentFlags().String("config", "", "settings")
	cmd := &cobra.Command{Use: "work", Example: "  program work", Run: func(*cobra.Command, []string) {}}
	for _, name := range []string{"addr", "log-file", "queues", "tls-ca"} {
		cmd.Flags().String(name, "", strings.Repeat("a word ", 20))
	}
	root.AddCommand(cmd)
	var b bytes.Buffer
	printUsage(&b, cmd, FlagGroups(cmd), 70)
	got := regexp.MustCompile(`(?m)^(\S.*):$|^ +(?:-h, )?(--[a-z-]+)`).FindAllString(b.String(), -1)
	for i := range got {
		got[i] = strings.TrimSpace(got[i])
	}
	if want := "Usage: Examples: Flags: --config --queues Logs: --log-file Connection: --addr --tls-ca"; strings.Join(got, " ") != want {
		t.Errorf("%s, want %s\n%s", strings.Join(got, " "), want, b.String())
	}
	for line := range strings.Lines(b.String()) {
		if utf8.RuneCountInString(line) > 71 {
			t.Errorf("too long: %s", line)
		}
	}
	b.Reset()
	printUsage(&b, root, FlagGroups(root), 0)
	if !strings.Contains(b.String(), "Commands:\n  work") {
		t.Error(b.String())
	}
}

func TestReflow(t *testing.T) {
	const text = "A paragraph of\nsome words with a --flag-name.\n\nA list:\n  1  stays as it is, however long\nAnd on it goes."
	const want = "A paragraph of some\nwords with a\n--flag-name.\n\nA list:\n  1  stays as it is, however long\nAnd on it goes."
	if got := reflow(text, 20); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := reflow(text, 0); got != text {
		t.Errorf("width 0: got %q, want %q", got, text)
	}
}
