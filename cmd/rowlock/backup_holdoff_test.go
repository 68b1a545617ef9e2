package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/store/logarchive"
)

// TestRestoreIntoClusterWithSameDestination checks that a replacement cluster starts its backups only after it has been restored.
func TestRestoreIntoClusterWithSameDestination(t *testing.T) {
	dir := t.TempDir()
	to := filepath.Join(dir, "backups")
	server := func(name string, flags ...string) *booted {
		return started(t, append([]string{"server", "--data-dir", filepath.Join(dir, name), "--bootstrap-expect", "1"}, flags...)...)
	}
	do := func(s *booted, args ...string) string {
		t.Helper()
		code, out, stderr := run(t, s.API, args...)
		if code != cli.ExitDone {
			t.Fatalf("%v: %d: %s", args, code, stderr)
		}
		return out
	}
	await := func(what string, holds func() bool) {
		t.Helper()
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for deadline := time.Now().Add(time.Minute); !holds(); <-tick.C {
			if time.Now().After(deadline) {
				t.Fatalf("timed out waiting for %s", what)
			}
		}
	}
	old := server("old")
	id := strings.TrimSpace(do(old, "enqueue", "mail"))
	do(old, "backup", "save", "--to", to)
	old.stop()

	for _, flag := range []string{"--backup-to", "--archive-to"} {
		s, err := bootUntil(logarchive.HoldoffMessage, "server", "--data-dir", filepath.Join(dir, "new"), "--bootstrap-expect", "1", flag, to)
		if err != nil {
			t.Fatal(flag, err)
		}
		s.stop()
	}
	s := server("new", "--backup-to", to, "--archive-to", to)
	defer s.stop()
	do(s, "backup", "restore", "--from", to, "--yes")
	do(s, "task", "get", id)
	do(s, "cluster", "resume")
	await("a backup of the new cluster, after which a restore needs --cluster-id", func() bool {
		_, _, stderr := run(t, s.API, "backup", "restore", "--from", to, "--dry-run")
		return strings.Contains(stderr, "--cluster-id")
	})
}
