package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestInstallKeysResumesInterruptedRun checks that an interrupted installation is completed with the original keys, some of which may
// already be in use.
func TestInstallKeysResumesInterruptedRun(t *testing.T) {
	dir := t.TempDir()
	keys := func(of string) []keyFile { return []keyFile{{"public", of}, {"private", of}} }
	check := func(want string) {
		t.Helper()
		for _, name := range []string{"public", "private"} {
			if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
				t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
			}
		}
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != 2 {
			t.Errorf("got files %v, %v, want 2 files", entries, err)
		}
	}
	// Simulate a crash while the keys were being written. They were never installed, so they can be discarded.
	if err := errors.Join(os.Mkdir(filepath.Join(dir, keysTempDir), 0o700), writeNew(filepath.Join(dir, keysTempDir, "public"), "dead")); err != nil {
		t.Fatal(err)
	}
	if resumed, err := installKeys(dir, keys("first")); resumed || err != nil {
		t.Fatal(resumed, err)
	}
	check("first")
	_, err := installKeys(dir, keys("second"))
	if refused, ok := errors.AsType[*cli.ExitError](err); !ok || refused.Code != cli.ExitRefused {
		t.Errorf("existing keys: got %v, want ExitRefused", err)
	}
	check("first")
	// Simulate a crash between two moves.
	if err := errors.Join(os.Mkdir(filepath.Join(dir, keysReadyDir), 0o700), os.Rename(filepath.Join(dir, "public"), filepath.Join(dir, keysReadyDir, "public"))); err != nil {
		t.Fatal(err)
	}
	if resumed, err := installKeys(dir, keys("third")); !resumed || err != nil {
		t.Error(resumed, err)
	}
	check("first")
}
