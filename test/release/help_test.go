//go:build system

package release

import (
	"os/exec"
	"strings"
	"testing"
)

func TestMakeListsEverydayTargetsFirst(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "make", "--no-print-directory", "-C", "../..").Output()
	if err != nil {
		t.Fatal(err)
	}
	first, others, _ := strings.Cut(string(out), "\n\n")
	if strings.Count(first, "\n  make ") != 12 || !strings.Contains(first, "make test ") || !strings.Contains(others, "make fuzz ") {
		t.Errorf("got\n%s\nwant twelve everyday targets, and then the others", out)
	}
}
