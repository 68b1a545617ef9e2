//go:build system

package runbook

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	outputBlock = regexp.MustCompile("(?ms)^```text\n(.*?)^```$")
	// variableOutput matches the parts of the tutorial's output that differ between runs: timestamps, ages and the worker's name.
	variableOutput = regexp.MustCompile(placeholders["time"] + ` \(.*\)|\b\d+s\b|laptop-\d+`)
)

// TestTutorial runs the tutorial and checks that its commands print the output shown on the page, in order.
func TestTutorial(t *testing.T) {
	t.Parallel()
	page := read(t, filepath.Join("..", "..", "..", "docs", "guides", "getting-started.md"))
	blocks := outputBlock.FindAllStringSubmatch(page, -1)
	if len(blocks) == 0 {
		t.Fatal("the tutorial shows no output")
	}
	var want strings.Builder
	for _, block := range blocks {
		want.WriteString(variableOutput.ReplaceAllString(block[1], "<text>"))
	}
	got := runGuide(t, "getting-started")
	if err := Match(strings.Split(want.String(), "\n"), got, map[string]string{}); err != nil {
		t.Errorf("%v\nfull output:\n%s", err, got)
	}
}
