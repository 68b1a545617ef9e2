package e2e

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/process"
)

// fillState enqueues the given number of tasks, each with a random payload of 128 KiB.
func fillState(t *testing.T, c *client.Client, tasks int) {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 96<<10)
	for range tasks {
		for i := range noise {
			noise[i] = byte(r.Uint32())
		}
		enqueue(t, c, "big", fmt.Sprintf("%q", base64.StdEncoding.EncodeToString(noise)))
	}
}

// listBackups lists the backups at dest.
func listBackups(t *testing.T, n *process.Node, dest string) (list []struct {
	Name    string `json:"name"`
	Agreed  bool   `json:"agreed"`
	Problem string `json:"problem"`
}) {
	t.Helper()
	if err := json.Unmarshal([]byte(must(t, n, "backup", "list", "--from", dest, "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	return list
}

// unfinished returns the partially written backup files at dest.
func unfinished(t *testing.T, dest string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dest, "*", "full", ".unfinished-*"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// TestKilledSaveLeavesNoBackup kills `backup save` partway through, and then kills the server during another save. Neither may leave a file that list
// or verify accepts as a backup, and the next save must succeed.
func TestKilledSaveLeavesNoBackup(t *testing.T) {
	dir, dest := t.TempDir(), t.TempDir()
	n := serve(t, dir, nil)
	c := connect(t, n)
	fillState(t, c, 160) // 20 MiB
	// begin starts a save and freezes it as soon as it has written part of the backup.
	begin := func() *process.Process {
		t.Helper()
		for range 20 { // try again if the save finished before it could be frozen
			save, err := process.Start(binary, process.Options{Args: []string{"backup", "save", "--to", dest, "--addr", n.API}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { kill(t, save) })
			for caught := false; !caught; {
				select {
				case <-save.Exited():
					caught = true
				default:
					for _, path := range unfinished(t, dest) {
						if info, err := os.Stat(path); err == nil && info.Size() > 0 {
							signal(t, save, syscall.SIGSTOP)
							if len(unfinished(t, dest)) > 0 {
								return save
							}
							signal(t, save, syscall.SIGCONT)
						}
					}
				}
			}
			enqueue(t, c, "small", "1") // gives the next backup a different name
			if err := os.RemoveAll(dest); err != nil {
				t.Fatal(err)
			}
		}
		t.Fatal("no save could be caught in the middle")
		return nil
	}
	save := begin()
	kill(t, save)
	if list := listBackups(t, n, dest); len(list) != 0 {
		t.Errorf("after a kill there is %+v", list)
	}
	if code, _, stderr := rowlock(t, n, "backup", "verify", "--from", dest); code != 3 {
		t.Errorf("verify of nothing: exit code %d: %s", code, stderr)
	}
	must(t, n, "backup", "save", "--to", dest)
	must(t, n, "backup", "verify", "--from", dest)
	if list := listBackups(t, n, dest); len(list) != 1 || !list[0].Agreed || list[0].Problem != "" {
		t.Errorf("%+v", list)
	}

	// If the server dies during a save, the command either completes the backup or fails and leaves no file.
	enqueue(t, c, "small", "1")
	for _, path := range unfinished(t, dest) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	save = begin()
	before := len(listBackups(t, n, dest))
	kill(t, n.Process)
	signal(t, save, syscall.SIGCONT)
	code, err := save.Wait(limited(t))
	if err != nil {
		t.Fatal(err)
	}
	after := len(listBackups(t, n, dest)) // listing needs no server
	if code == 0 != (after == before+1) || code != 0 && len(unfinished(t, dest)) > 0 {
		t.Errorf("exit code %d, %d backups before and %d after: %s", code, before, after, save.Stderr)
	}
	n = serve(t, dir, n)
	must(t, n, "backup", "drill")
	if left, err := os.ReadDir(filepath.Join(dir, "incoming")); err != nil || len(left) != 0 {
		t.Errorf("the server left %v, %v", left, err)
	}
}

// TestBackupWhileLeadersChange saves backups through each member in turn while leaders are killed. Every save that reports success must
// pass verification.
func TestBackupWhileLeadersChange(t *testing.T) {
	c := startCluster(t)
	fillState(t, connect(t, c.Node(0)), 16)
	dest := t.TempDir()
	ctx, stop := context.WithCancel(t.Context())
	var saving sync.WaitGroup
	t.Cleanup(saving.Wait)
	t.Cleanup(stop)
	good, did := 0, make(chan struct{}, 1)
	saving.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			to := filepath.Join(dest, fmt.Sprintf("%d.rowlock", i))
			addrs := c.Addrs()
			addrs = append(addrs[i%3:], addrs[:i%3]...)
			code, _, stderr, err := process.Run(limited(t), binary, process.Options{Args: []string{
				"backup", "save", "--to", to, "--addr", strings.Join(addrs, ",")}})
			_, missing := os.Stat(to)
			switch {
			case t.Context().Err() != nil:
			case err != nil:
				t.Errorf("save %d: %v", i, err)
			case code == 0 && missing != nil:
				t.Errorf("save %d says it succeeded: %v", i, missing)
			case code == 0:
				good++
				select {
				case did <- struct{}{}:
				default:
				}
			case missing == nil && !strings.Contains(stderr, "do not agree"):
				t.Errorf("save %d failed (%s) and left something", i, stderr)
			}
		}
	})
	for range 2 {
		through := 0
		l := c.leader(through)
		kill(t, c.Node(l).Process)
		c.start(l)
		c.voters(l, 3)
		select {
		case <-did: // at least one more save has succeeded
		case <-limited(t).Done():
			t.Fatal("no save succeeds any more")
		}
	}
	stop()
	if saving.Wait(); good < 2 {
		t.Errorf("only %d saves succeeded", good)
	}
	files, err := filepath.Glob(filepath.Join(dest, "*.rowlock"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		must(t, c.Node(0), "backup", "verify", path, "--allow-unagreed")
	}
}
