package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestOnlyTheCommandThatRunsIsBuilt(t *testing.T) {
	for _, top := range allCommands() {
		want := []string{top.name}
		switch top.name {
		case "man":
			continue
		case "worker", "workers":
			want = []string{"worker", "workers"}
		}

		var got []string
		for _, cmd := range rootCommand(testProgram(), top.name).Commands() {
			if cmd.GroupID != "" {
				got = append(got, cmd.Name())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("rowlock %s builds %v, want %v", top.name, got, want)
		}
	}
}

// outcome returns the exit code and the output of a command line, among the commands that buildFor needs.
func outcome(t *testing.T, line, buildFor []string) string {
	t.Helper()
	p := testProgram()
	code := execute(t.Context(), p, rootCommand(p, buildFor...), line)
	return fmt.Sprintf("exit code %d\n%s%s", code, p.Stdout, p.Stderr)
}

func TestCommandsSayTheSameAlone(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/typo.yaml", "raft-adr: 127.0.0.1:1\n")
	write(t, dir+"/shared.yaml", "raft-addr: 127.0.0.1:1\n")
	lines := [][]string{
		{"worker", "list"},
		{"workers", "exec"},
		{"task", "ls"},
		{"task"},
		{"version", "--config", dir + "/typo.yaml"},
		{"version", "--config", dir + "/shared.yaml"},
	}
	commands(rootCommand(testProgram()), func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		lines = append(lines, slices.Concat(path, []string{"--help"}), slices.Concat(path, []string{"--outpt"}))
	})
	for _, line := range lines {
		if got, want := outcome(t, line, line), outcome(t, line, nil); got != want {
			t.Errorf("rowlock %s alone: %s\namong all commands: %s", line, got, want)
		}
	}
}

func TestConfigFileMayHaveSettingsOfOtherCommands(t *testing.T) {
	file := t.TempDir() + "/rowlock.yaml"
	write(t, file, "raft-addr: 127.0.0.1:1\n")
	if code, _, stderr := run(t, "", "version", "--config", file); code != 0 {
		t.Errorf("got exit code %d: %s", code, stderr)
	}
}
