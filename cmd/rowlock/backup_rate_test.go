package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestBackupRateMinimum checks that a rate below the minimum is rejected before any file is created, and that valid rates are accepted.
func TestBackupRateMinimum(t *testing.T) {
	dir := t.TempDir()
	for flag, args := range map[string][]string{
		"--backup-rate 1000": {"server", "--data-dir", filepath.Join(dir, "data"), "--bootstrap-expect", "1", "--backup-rate", "1000"},
		"--rate 1048575":     {"backup", "save", "--to", filepath.Join(dir, "to"), "--rate", "1048575"},
	} {
		code, _, stderr := run(t, "127.0.0.1:1", args...)
		if code != cli.ExitUsage || !strings.Contains(stderr, flag) || !strings.Contains(stderr, "1MiB") {
			t.Errorf("%s: exit code %d, %s", flag, code, stderr)
		}
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(left) > 0 {
		t.Errorf("got files %v, %v, want none", left, err)
	}
	server := started(t, "server", "--data-dir", filepath.Join(dir, "data"), "--node-id", "a", "--bootstrap-expect", "1", "--backup-rate", "1MiB")
	defer server.stop()
	for _, rate := range []string{"1MiB", "0"} {
		if code, _, stderr := run(t, server.API, "backup", "save", "--to", filepath.Join(dir, "to"), "--rate", rate); code != cli.ExitDone {
			t.Errorf("backup save --rate %s: exit code %d: %s", rate, code, stderr)
		}
	}
}
