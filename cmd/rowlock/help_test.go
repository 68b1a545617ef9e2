package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// flagLine matches a flag in a help page's list, but not in an example that continues on an indented line.
var flagLine = regexp.MustCompile(`(?m)^  (?:-\w, |    )--([\w-]+)(?: \S+)?   `)

// helpPage runs a command that prints help, and returns the page and the flags that it lists.
func helpPage(t *testing.T, args ...string) (page string, flags []string) {
	t.Helper()
	code, page, stderr := run(t, "", args...)
	if code != cli.ExitDone {
		t.Fatalf("rowlock %s: got exit code %d, want 0: %s", args, code, stderr)
	}
	for _, match := range flagLine.FindAllStringSubmatch(page, -1) {
		flags = append(flags, match[1])
	}
	slices.Sort(flags)
	return page, flags
}

func TestShortHelpLeadsToAllFlags(t *testing.T) {
	const maxShort = 17
	unused := maps.Clone(commonFlags)
	commands(rootCommand(testProgram()), func(cmd *cobra.Command) {
		name := cmd.CommandPath()
		path := strings.Fields(name)[1:]
		delete(unused, name)

		cmd.InitDefaultHelpFlag()
		cmd.InitDefaultVersionFlag()
		var want []string
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if !flag.Hidden {
				want = append(want, flag.Name)
			}
		})
		if _, got := helpPage(t, append([]string{"help"}, path...)...); !slices.Equal(got, want) {
			t.Errorf("%s: got the flags %v in the full help, want %v", name, got, want)
		}

		page, short := helpPage(t, append(path, "--help")...)
		// The flags of 'queue set' are the settings of a queue, for which messages and the dashboard refer to its --help.
		if len(short) > maxShort && name != "rowlock queue set" {
			t.Errorf("%s: got %d flags in the short help, want at most %d: add the command to commonFlags", name, len(short), maxShort)
		}
		for _, flag := range strings.Fields(commonFlags[name]) {
			if !slices.Contains(short, flag) {
				t.Errorf("%s: got the flags %v in the short help, want %s among them", name, short, flag)
			}
		}
		omitted := len(want) - len(short)
		hint := fmt.Sprintf("Run 'rowlock help %s' to list all flags (%d more).\n", strings.Join(path, " "), omitted)
		if got := strings.HasSuffix(page, hint); got != (omitted > 0) {
			t.Errorf("%s: got the hint %q: %t, want %t\n%s", name, hint, got, omitted > 0, page)
		}
	})
	for name := range unused {
		t.Errorf("commonFlags names the unknown command %q", name)
	}
}

func TestShortHelpOmitsSharedFlagsExceptAddr(t *testing.T) {
	for command, want := range map[string]string{
		"queue get":          "addr config help output stale",
		"cluster new-id":     "config data-dir help id output yes",
		"kubernetes secrets": "ca-secret client-secret config help host namespace tls-secret token-secret",
	} {
		if _, got := helpPage(t, append(strings.Fields(command), "--help")...); strings.Join(got, " ") != want {
			t.Errorf("%s: got the flags %v, want %s", command, got, want)
		}
	}
}

func TestCompletionOffersFlagsThatShortHelpOmits(t *testing.T) {
	if _, got, _ := run(t, "", cobra.ShellCompRequestCmd, "dev", "--vacuum-r"); !strings.Contains(got, "--vacuum-rate") {
		t.Errorf("got the completions %q, want --vacuum-rate", got)
	}
}
