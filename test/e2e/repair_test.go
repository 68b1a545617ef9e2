//go:build system

package e2e

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// flipInPlace flips a bit in each occurrence of text in a file that a server may have open.
func flipInPlace(t *testing.T, path, text string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(content, []byte(text)) {
		t.Fatalf("%s does not contain %q: %v", path, text, err)
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for at := 0; bytes.Contains(content[at:], []byte(text)); at++ {
		at += bytes.Index(content[at:], []byte(text))
		file.WriteAt([]byte{text[0] ^ 1}, int64(at))
	}
}

// awaitText repeats a command until its output contains want, and returns its exit code.
func awaitText(t *testing.T, n *process.Node, want string, args ...string) (code int) {
	t.Helper()
	cluster.Eventually(t, want+" in the output of "+args[0], func(context.Context) (bool, error) {
		var stdout string
		code, stdout, _ = rowlock(t, n, args...)
		return strings.Contains(stdout, want), nil
	})
	return code
}

// TestDamagedMemberHealsFromTheLastRelease follows one flipped bit from a refused backup to its repair. The other members have not been
// upgraded yet.
func TestDamagedMemberHealsFromTheLastRelease(t *testing.T) {
	t.Parallel()
	released, _ := buildRelease(t, 0)
	c := newCluster(t, 3)
	c.Customize = func(i int, cmd *cluster.Command) {
		if i > 0 {
			cmd.Path = released
		}
	}
	c.Members[0].Flags = []string{"--self-repair=false"}
	c.start(0, 1, 2)
	c.voters(0, 3)

	const needle = "needle-0123456789"
	id := enqueue(t, c.connect(), "q", needle)
	c.at(0, "task", "cancel", id)
	backups := t.TempDir()
	c.at(0, "backup", "save", "--to", filepath.Join(t.TempDir(), "good.rowlock")) // it also writes the state file
	flipInPlace(t, filepath.Join(c.Members[0].DataDir, "state.db"), needle)

	code, _, stderr := rowlock(t, c.Node(0), "backup", "save", "--to", backups)
	saved, _ := filepath.Glob(filepath.Join(backups, "*", "full", "*"))
	if code == 0 || !strings.Contains(stderr, "back up another member") || len(saved) > 0 {
		t.Errorf("the backup exits with %d, and has saved %s: %s", code, saved, stderr)
	}
	code, _, stderr = rowlock(t, c.Node(0), "backup", "save", "--to", backups, "--addr", c.AddrList())
	if code != 0 || !strings.Contains(stderr, "backing up n1 instead") {
		t.Errorf("with all addresses, the backup exits with %d: %s", code, stderr)
	}
	if code := awaitText(t, c.Node(0), "its files are damaged", "doctor"); code == 0 {
		t.Error("doctor exits with 0")
	}
	awaitText(t, c.Node(0), "damaged", "cluster", "members")

	stop(t, c.Node(0).Process)
	c.Members[0].Flags = nil
	c.start(0)
	awaitText(t, c.Node(1), "repair member", "audit", "list")
	c.at(0, "check", "--member", "n0")
	if task := c.at(0, "task", "get", id, "--stale"); !strings.Contains(task, needle) {
		t.Errorf("the repaired member has %s", task)
	}
}

func TestLeaderWithoutItsDirectoryHandsOver(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	for i := range c.Members {
		c.Members[i].Flags = []string{"--self-repair=false"}
	}
	c.start(0, 1, 2)
	c.voters(0, 3)
	api := c.connect()
	enqueue(t, api, "q", "before")
	old := c.leader(0)

	os.RemoveAll(c.Members[old].DataDir)
	deadline := limited(t)
	for exited := false; !exited; { // it cannot store the new leader's term
		enqueue(t, api, "q", "meanwhile")
		select {
		case <-c.Node(old).Exited():
			exited = true
		case <-deadline.Done():
			t.Fatal("the member still runs")
		case <-time.After(10 * time.Millisecond):
		}
	}
	if log := c.Node(old).Stderr.String(); !strings.Contains(log, "its files have vanished") {
		t.Errorf("its log has no remedy:\n%s", log)
	}
}

func TestEmptiedStateFileEndsTheServer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := serve(t, dir, nil)
	c := connect(t, n)
	id := enqueue(t, c, "q", "payload")
	must(t, n, "task", "cancel", id)
	must(t, n, "check") // so that no checkpoint is due

	truncate(t, filepath.Join(dir, "state.db"), 0)
	go c.Get(t.Context(), id, client.Stale())
	code, err := n.Wait(limited(t))
	if log := n.Stderr.String(); err != nil || code != 1 || !strings.Contains(log, "check --repair") {
		t.Errorf("got exit code %d and %v:\n%s", code, err, log)
	}
}
