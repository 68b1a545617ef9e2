//go:build system

package e2e

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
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

// frozenSave starts a save of more than 10 MiB, and freezes it when it has written part of the backup. A relay holds back the rest of the
// state until then, so the save cannot finish first.
func frozenSave(t *testing.T, n *process.Node, dest string) *process.Process {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	frozen := make(chan struct{})
	defer close(frozen)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go relayUpTo(conn, n.API, 10<<20, frozen)
		}
	}()
	save, err := process.Start(binary, process.Options{Args: []string{"backup", "save", "--to", dest, "--addr", listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, save) })
	cluster.Eventually(t, "the save has written part of the backup", func(context.Context) (bool, error) {
		return slices.ContainsFunc(unfinished(t, dest), func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && info.Size() > 0
		}), errors.New(save.Stderr.String())
	})
	signal(t, save, syscall.SIGSTOP)
	return save
}

// relayUpTo connects conn to addr until either side closes. It holds back the responses beyond limit bytes until resume is closed.
func relayUpTo(conn net.Conn, addr string, limit int64, resume <-chan struct{}) {
	defer conn.Close()
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(server, conn)
		server.Close()
	}()
	if _, err := io.CopyN(conn, server, limit); err == nil {
		<-resume
		_, _ = io.Copy(conn, server)
	}
}

// TestKilledSaveLeavesNoBackup kills `backup save` partway through, and then kills the server during another save. Neither may leave a file that list
// or verify accepts as a backup, and the next save must succeed.
func TestKilledSaveLeavesNoBackup(t *testing.T) {
	dir, dest := t.TempDir(), t.TempDir()
	n := serve(t, dir, nil)
	c := connect(t, n)
	fillState(t, c, 160) // 20 MiB
	save := frozenSave(t, n, dest)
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
	save = frozenSave(t, n, dest)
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
