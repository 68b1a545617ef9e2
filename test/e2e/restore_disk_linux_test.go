//go:build system

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestRestoreOntoFullDisk checks that a restore changes nothing if the state does not fit, and succeeds once there is free space.
func TestRestoreOntoFullDisk(t *testing.T) {
	from := sourceArchive(t, 20_000, 4000)
	t.Run("online", func(t *testing.T) {
		dir, resize := disktest.Small(t, 96<<20)
		n := serve(t, dir, nil, "--min-free", "4MiB")
		c := connect(t, n)
		kept := enqueue(t, c, "kept", "1")
		args := []string{"backup", "restore", "--from", from, "--yes"}
		if code, _, stderr := rowlock(t, n, args...); code != 4 || !strings.Contains(stderr, "bytes, but member") {
			t.Errorf("exit code %d: %s", code, stderr)
		}
		if got, err := c.Get(limited(t), kept); err != nil || got.Queue != "kept" {
			t.Errorf("the previous state: %+v %v", got, err)
		}
		if left, err := os.ReadDir(filepath.Join(dir, "incoming")); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v %v", left, err)
		}
		resize(1024 << 20)
		must(t, n, args...)
		if s, err := statusOf(t, n); err != nil || s.LiveTasks != 20_000 {
			t.Errorf("status %+v %v", s, err)
		}
	})
	t.Run("offline", func(t *testing.T) {
		dir, resize := disktest.Small(t, 48<<20)
		data := filepath.Join(dir, "data")
		args := []string{"backup", "restore", "--from", from, "--yes", "--data-dir", data, "--node-id", "a"}
		code, _, stderr, err := process.Run(limited(t), binary, process.Options{Args: args})
		if err != nil || code == 0 || !strings.Contains(stderr, "no space left") {
			t.Errorf("exit code %d: %s %v", code, stderr, err)
		}
		if _, err := os.Stat(filepath.Join(data, "state.db")); err == nil {
			t.Error("there is a state")
		}
		resize(1024 << 20)
		code, _, stderr, err = process.Run(limited(t), binary, process.Options{Args: args})
		if err != nil || code != 0 {
			t.Errorf("with free space: exit code %d: %s %v", code, stderr, err)
		}
	})
}
