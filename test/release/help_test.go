//go:build system

package release

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	listedTarget    = regexp.MustCompile(`(?m)^  make (\S+) +\S`)
	describedTarget = regexp.MustCompile(`(?m)^([a-z0-9%-]+):.*## `)
)

func runMake(t *testing.T, targets ...string) string {
	t.Helper()
	args := append([]string{"--no-print-directory", "-C", "../.."}, targets...)
	out, err := exec.CommandContext(t.Context(), "make", args...).Output()
	if err != nil {
		t.Fatalf("make %q: %v", targets, err)
	}
	return string(out)
}

func targetNames(pattern *regexp.Regexp, text string) (names []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		names = append(names, match[1])
	}
	slices.Sort(names)
	return names
}

func TestMakeHelpListsOnlyEverydayTargets(t *testing.T) {
	help := runMake(t, "help")
	if got := targetNames(listedTarget, help); len(got) != 12 || !slices.Contains(got, "test") {
		t.Errorf("got %d targets %q, want twelve, including test", len(got), got)
	}
	if !strings.Contains(help, "`make help-all`") {
		t.Errorf("got\n%s\nwant it to mention `make help-all`", help)
	}
	if got := runMake(t); got != help {
		t.Errorf("without a target, got\n%s\nwant\n%s", got, help)
	}
}

func TestMakeHelpAllListsEveryTargetOnce(t *testing.T) {
	got := targetNames(listedTarget, runMake(t, "help-all"))
	if want := targetNames(describedTarget, read(t, "Makefile")); !slices.Equal(got, want) {
		t.Errorf("got the targets %q, want %q", got, want)
	}
}
