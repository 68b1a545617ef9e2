package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// damagedDestination is a destination with three verified backups and the log, from which a test damages some backups.
type damagedDestination struct {
	t         *testing.T
	addr, dir string
	fulls     []string // oldest first; they have 1, 2 and 3 tasks, and the log adds a fourth
}

func newDamagedDestination(t *testing.T, damaged ...int) *damagedDestination {
	t.Helper()
	server, err := boot("dev", "--data-dir", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer server.stop()
	d := &damagedDestination{t: t, addr: server.API, dir: t.TempDir()}
	d.want(0, "", "enqueue", "mail")
	for range 3 {
		d.want(0, "", "backup", "save", "--to", d.dir)
		d.want(0, "", "backup", "verify", "--from", d.dir)
		d.want(0, "", "enqueue", "mail")
		d.want(0, "", "backup", "log", "--to", d.dir)
	}
	d.fulls, _ = filepath.Glob(filepath.Join(d.dir, "*", "full", "*"))
	for _, i := range damaged {
		b, err := os.ReadFile(d.fulls[i])
		if err != nil {
			t.Fatal(err)
		}
		b[100] ^= 1 // in the body, so that the manifest stays readable
		if err := os.WriteFile(d.fulls[i], b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func (d *damagedDestination) want(code int, text string, args ...string) string {
	d.t.Helper()
	got, stdout, stderr := call(d.addr, args...)
	if got != code || !strings.Contains(stdout+stderr, text) {
		d.t.Fatalf("%q: got exit code %d, want %d and %q in:\n%s%s", args, got, code, text, stdout, stderr)
	}
	return stdout
}

func TestRestoreSkipsDamagedBackups(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 1, 2)
	d.want(0, "4 live tasks", "backup", "restore", "--from", d.dir, "--dry-run")
	d.want(0, "archive is damaged", "backup", "restore", "--from", d.dir, "--dry-run", "--set-aside", filepath.Join(t.TempDir(), "aside"))
	index := strings.TrimLeft(strings.TrimSuffix(filepath.Base(d.fulls[1]), ".rowlock"), "0-")
	d.want(0, "Extracted 2 tasks", "backup", "extract", "--from", d.dir, "--to-index", index)

	// Without the log, the oldest backup has an older state, which must not be restored in place of the latest.
	if err := os.RemoveAll(filepath.Join(d.fulls[0], "..", "..", "log")); err != nil {
		t.Fatal(err)
	}
	d.want(1, "no earlier backup and its log lead to the same state", "backup", "restore", "--from", d.dir, "--dry-run")
}

func TestPruneKeepsWhatADamagedBackupWouldReplace(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 2)
	d.want(0, "it is damaged", "backup", "prune", "--from", d.dir, "--keep-last", "1", "--archive-keep", "0", "--yes")
	d.want(0, "4 live tasks", "backup", "restore", "--from", d.dir, "--dry-run")
	if _, err := os.Stat(d.fulls[0]); !os.IsNotExist(err) {
		t.Errorf("the oldest backup: got %v, want it removed, because the second is intact", err)
	}
}

func TestFailedVerificationDeletesTheRecord(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 2)
	for _, tt := range []struct {
		flag     string
		verified int
	}{{"--no-mark", 3}, {"--no-mark=false", 2}} {
		d.want(1, "archive is damaged", "backup", "verify", "--from", d.dir, tt.flag)
		list := d.want(0, "", "backup", "list", "--from", d.dir, "-o", "json")
		if got := strings.Count(list, `"verified": "`); got != tt.verified {
			t.Errorf("%s: got %d verified backups, want %d:\n%s", tt.flag, got, tt.verified, list)
		}
	}
}
