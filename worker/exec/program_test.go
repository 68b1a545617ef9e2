package exec_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestUnrunnableProgramIsReported checks that a missing program is logged before the first task, and that a script with CRLF line endings
// is explained in the task's error.
func TestUnrunnableProgramIsReported(t *testing.T) {
	dir := t.TempDir()
	for name, mode := range map[string]os.FileMode{"crlf.sh": 0o755, "plain.sh": 0o644} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\r\nexit 0\r\n"), mode); err != nil {
			t.Fatal(err)
		}
	}
	for command, want := range map[string]string{
		"./typo.sh --now":  "doesn't exist",
		"./plain.sh; true": "isn't executable",
		dir + " x":         "is a directory",
		"./crlf.sh":        "",
		"typo.sh":          "", // the shell searches for it
		`"./typo.sh"`:      "",
		"$HOME/typo.sh":    "",
		"cat; ./typo.sh":   "",
	} {
		var log strings.Builder
		handler(t, exec.Config{Command: command, Dir: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if got := log.String(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: logged %q, want %q", command, got, want)
		}
	}
	r := workertest.RunRaw(t, handler(t, exec.Config{Command: "./crlf.sh now", Dir: dir}), "job", nil)
	if r.Err == nil || !strings.Contains(r.Err.Error(), "CRLF") {
		t.Errorf("a script with CRLF: %v", r.Err)
	}
}
