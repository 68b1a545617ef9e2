//go:build system

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

// killCase is a command that the test kills just before each of its changes to the file system.
type killCase struct {
	// args prepares fresh input for one run and returns the command's arguments.
	args func(t *testing.T) []string
	// after inspects the files that a run left, and usually repeats the command.
	after func(t *testing.T, args []string)
	// trials limits the number of kill points in a short run.
	trials int
}

// run runs the command to completion once to record its changes, and then once for each kill point.
func (k *killCase) run(t *testing.T, addr string) {
	t.Helper()
	watch := func(n int) (*process.Traced, []string) {
		t.Helper()
		args := k.args(t)
		traced, err := process.KillBefore(limited(t), binary, process.Options{Args: args, Env: []string{"ROWLOCK_ADDR=" + addr}}, n)
		if errors.Is(err, process.ErrNoTrace) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		return traced, args
	}
	whole, args := watch(process.Never)
	if whole.Code != 0 {
		t.Fatalf("rowlock %s: exit code %d: %s", strings.Join(args, " "), whole.Code, whole.Stderr)
	}
	k.after(t, args)
	moments := whole.Moments()
	if !suite.Long() && len(moments) > k.trials {
		rand.Shuffle(len(moments), func(i, j int) { moments[i], moments[j] = moments[j], moments[i] })
		moments = moments[:k.trials]
	}
	for _, n := range moments {
		traced, args := watch(n)
		if !traced.Killed && traced.Code != 0 {
			t.Fatalf("rowlock %s: exit code %d: %s", strings.Join(args, " "), traced.Code, traced.Stderr)
		}
		k.after(t, args)
		if t.Failed() {
			t.Fatalf("it was killed after %d of %d changes: %+v", n, len(whole.Changes), traced.Changes)
		}
	}
}

// runCommand runs a command to completion.
func runCommand(t *testing.T, addr string, args []string) (code int, stdout, stderr string) {
	t.Helper()
	code, stdout, stderr, err := process.Run(limited(t), binary, process.Options{Args: args, Env: []string{"ROWLOCK_ADDR=" + addr}})
	if err != nil {
		t.Fatal(err)
	}
	return code, stdout, stderr
}

// mustRunCommand runs a command that must succeed, and returns its output.
func mustRunCommand(t *testing.T, addr string, args ...string) string {
	t.Helper()
	code, stdout, stderr := runCommand(t, addr, args)
	if code != 0 {
		t.Errorf("rowlock %s, once more: exit code %d: %s", strings.Join(args, " "), code, stderr)
	}
	return stdout
}

// dirNames returns the names of the entries of dir.
func dirNames(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	list := []string{}
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// TestKilledKeygen checks that repeating a killed `backup keygen` results in four matching key files.
func TestKilledKeygen(t *testing.T) {
	k := killCase{trials: 8}
	k.args = func(t *testing.T) []string {
		return []string{"backup", "keygen", "--dir", filepath.Join(t.TempDir(), "keys")}
	}
	k.after = func(t *testing.T, args []string) {
		dir := args[3]
		found, err := filepath.Glob(filepath.Join(dir, "b*"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = os.Stat(filepath.Join(dir, ".keygen"))
		whole := len(found) == 4 && err != nil
		code, _, stderr := runCommand(t, "", args)
		if refused := code == 4 && strings.Contains(stderr, "already exists"); whole != refused || !whole && code != 0 {
			t.Errorf("whole %t, and once more: exit code %d: %s", whole, code, stderr)
		}
		if list := dirNames(t, dir); strings.Join(list, " ") != "backup-sign.key backup-sign.pub backup.agekey backup.agepub" {
			t.Errorf("there are %q", list)
		}
		public, err1 := os.ReadFile(filepath.Join(dir, "backup.agepub"))
		private, err2 := os.ReadFile(filepath.Join(dir, "backup.agekey"))
		if err := errors.Join(err1, err2); err != nil || len(public) < 20 || !bytes.Contains(private, bytes.TrimSpace(public)) {
			t.Errorf("the public key %q isn't that of the private one: %v", public, err)
		}
		for _, name := range []string{"backup-sign.key", "backup-sign.pub"} {
			if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.HasSuffix(text, []byte("KEY-----\n")) {
				t.Errorf("%s is %q, %v", name, text, err)
			}
		}
	}
	k.run(t, "")
}

// TestKilledExportsLeaveNoPartialFiles kills the commands that copy tasks or state out of a cluster or a backup. A partial file must never look complete, and
// the next run must remove all temporary files.
func TestKilledExportsLeaveNoPartialFiles(t *testing.T) {
	const tasks = 1500 // more than a page
	n := serve(t, t.TempDir(), nil)
	enqueueMany(t, connect(t, n), "q", tasks)
	dest := t.TempDir()
	must(t, n, "backup", "save", "--to", dest)

	lines := func(trials int, args ...string) killCase {
		return killCase{
			trials: trials,
			args:   func(t *testing.T) []string { return append(args, "--to", filepath.Join(t.TempDir(), "tasks.jsonl")) },
			after: func(t *testing.T, args []string) {
				path := args[len(args)-1]
				if _, err := os.Stat(path); err != nil {
					mustRunCommand(t, n.API, args...)
				}
				if list := dirNames(t, filepath.Dir(path)); len(list) != 1 {
					t.Errorf("there are %q", list)
				}
				text, err := os.ReadFile(path)
				if got := bytes.Count(text, []byte("\n")); err != nil || got != tasks || !bytes.HasSuffix(text, []byte("}\n")) {
					t.Errorf("the file has %d of %d tasks: %v", got, tasks, err)
				}
			},
		}
	}
	temporary := func(trials int, args ...string) killCase {
		return killCase{
			trials: trials,
			args:   func(t *testing.T) []string { return append(args, "--temp-dir", t.TempDir()) },
			after: func(t *testing.T, args []string) {
				mustRunCommand(t, n.API, args...)
				if left := dirNames(t, args[len(args)-1]); len(left) > 0 {
					t.Errorf("left behind: %q", left)
				}
			},
		}
	}
	for name, k := range map[string]killCase{
		"task export":    lines(3, "task", "export"),
		"backup extract": lines(3, "backup", "extract", "--from", dest),
		"backup verify":  temporary(2, "backup", "verify", "--from", dest),
		"backup drill":   temporary(2, "backup", "drill"),
		"dry run":        temporary(2, "backup", "restore", "--from", dest, "--dry-run"),
	} {
		t.Run(name, func(t *testing.T) { k.run(t, n.API) })
	}
}

// enqueueMany enqueues the given number of tasks in one call.
func enqueueMany(t *testing.T, c *client.Client, queue string, tasks int) {
	t.Helper()
	batch := make([]client.NewTask, tasks)
	for i := range batch {
		batch[i] = client.NewTask{Args: client.Raw("", fmt.Appendf(nil, `{"n":%d}`, i)), Options: []client.Option{client.Queue(queue)}}
	}
	if _, err := c.EnqueueMany(limited(t), batch); err != nil {
		t.Fatal(err)
	}
}

// dryRun reports the state that restoring the newest backup at dest would produce.
func dryRun(t *testing.T, dest string, more ...string) (restored struct {
	Index     uint64 `json:"backup_index"`
	Hash      string `json:"state_hash"`
	LiveTasks int    `json:"live_tasks"`
}) {
	t.Helper()
	out := mustRunCommand(t, "", append([]string{"backup", "restore", "--from", dest, "--dry-run", "-o", "json"}, more...)...)
	if err := json.Unmarshal([]byte(out), &restored); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return restored
}
