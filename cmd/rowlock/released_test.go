package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commandLine lists all commands, aliases and flags, one per line.
func commandLine(root *cobra.Command) (lines []string) {
	commands(root, func(cmd *cobra.Command) {
		for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
			lines = append(lines, strings.TrimSuffix(cmd.CommandPath(), cmd.Name())+name)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			value := " VALUE"
			if f.NoOptDefVal != "" {
				value = ""
			}
			lines = append(lines, cmd.CommandPath()+" --"+f.Name+value)
			if f.Shorthand != "" {
				lines = append(lines, cmd.CommandPath()+" -"+f.Shorthand+value)
			}
		})
	})
	slices.Sort(lines)
	return lines
}

// TestReleasedCommandLine checks that every command and flag of the released version still exists. Set ROWLOCK_TEST_RELEASE=1 to rewrite
// the list for a release.
func TestReleasedCommandLine(t *testing.T) {
	path := filepath.Join("testdata", "released-commands.txt")
	today := commandLine(rootCommand(testProgram()))
	if os.Getenv("ROWLOCK_TEST_RELEASE") != "" {
		if err := os.WriteFile(path, []byte(strings.Join(today, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(released) < 100 {
		t.Fatalf("only %d commands and flags are listed", len(released))
	}
	for _, line := range released {
		if _, there := slices.BinarySearch(today, line); !there {
			t.Errorf("a released command or flag no longer exists: %s", line)
		}
	}
}
