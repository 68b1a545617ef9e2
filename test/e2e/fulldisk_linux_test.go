//go:build system

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestCommandsOnFullDisk runs each command that writes files against a full disk. The command must fail, name the path and leave no files.
// It must succeed once there is free space.
func TestCommandsOnFullDisk(t *testing.T) {
	small, resize := disktest.Small(t, 4<<20)
	n := serve(t, t.TempDir(), nil)
	c := connect(t, n)
	tiny, whole := t.TempDir(), t.TempDir()
	fillState(t, c, 2)
	must(t, n, "backup", "save", "--to", tiny)
	fillState(t, c, 46) // 6 MiB
	must(t, n, "backup", "save", "--to", whole)
	inside := func(name string) string { return filepath.Join(small, name) }
	for name, args := range map[string][]string{
		"backup save":           {"backup", "save", "--to", inside("save")},
		"backup save to a file": {"backup", "save", "--to", inside("save.rowlock")},
		"backup log":            {"backup", "log", "--to", inside("tiny")},
		"backup verify":         {"backup", "verify", "--from", whole, "--temp-dir", small},
		"backup drill":          {"backup", "drill", "--temp-dir", small},
		"backup extract":        {"backup", "extract", "--from", whole, "--to", inside("extract.jsonl")},
		"backup extract, copy":  {"backup", "extract", "--from", whole, "--temp-dir", small},
		"restore, dry run":      {"backup", "restore", "--from", whole, "--dry-run", "--temp-dir", small},
		"restore, staged":       {"backup", "restore", "--from", whole, "--yes", "--temp-dir", small, "--data-dir", filepath.Join(t.TempDir(), "data")},
		"task export":           {"task", "export", "--to", inside("export.jsonl")},
		"backup keygen":         {"backup", "keygen", "--dir", small},
	} {
		t.Run(name, func(t *testing.T) {
			resize(4 << 20)
			if name == "backup log" {
				if err := os.CopyFS(inside("tiny"), os.DirFS(tiny)); err != nil {
					t.Fatal(err)
				}
			}
			if name == "backup keygen" { // key files are small enough to fit otherwise
				fill(t, inside("ballast"))
			}
			before := filesBelow(t, small)
			code, _, stderr := rowlock(t, n, args...)
			if code == 0 || !strings.Contains(stderr, "no space left") || !strings.Contains(stderr, small) {
				t.Errorf("on a full disk: exit code %d: %s", code, stderr)
			}
			if after := filesBelow(t, small); !slices.Equal(after, before) {
				t.Errorf("there are %q, and were %q", after, before)
			}
			if err := os.RemoveAll(inside("ballast")); err != nil {
				t.Fatal(err)
			}
			resize(256 << 20)
			must(t, n, args...)
			for _, left := range dirNames(t, small) {
				if err := os.RemoveAll(inside(left)); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// filesBelow returns the paths of all files under dir.
func filesBelow(t *testing.T, dir string) []string {
	t.Helper()
	var list []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			list = append(list, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// fill writes to a file until the disk is full.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 4096); ; {
		if _, err := f.Write(block); err != nil {
			return
		}
	}
}

// TestRebuildOnFullDisk runs `cluster rebuild`, which needs space for two small files, on a full disk. The command must report the error,
// and finish when it is repeated with free space.
func TestRebuildOnFullDisk(t *testing.T) {
	small, resize := disktest.Small(t, 48<<20)
	n := serve(t, t.TempDir(), nil, "--max-voters", "1")
	dir := filepath.Join(small, "data")
	args := []string{"server", "--node-id", "b", "--join", n.API, "--max-voters", "1", "--min-free", "1MiB", "--data-dir", dir}
	b, err := process.StartNode(limited(t), binary, nil, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, b.Process) })
	stop(t, b.Process)
	fill(t, filepath.Join(small, "ballast"))
	rebuild := []string{"cluster", "rebuild", "--yes", "--data-dir", dir}
	if code, _, stderr := rowlock(t, n, rebuild...); code == 0 || !strings.Contains(stderr, "no space left") {
		t.Errorf("on a full disk: exit code %d: %s", code, stderr)
	}
	resize(256 << 20)
	must(t, n, rebuild...)
	if _, err := os.Stat(filepath.Join(dir, "diverged")); err == nil {
		t.Error("the directory is still marked as diverged")
	}
}

// TestVacuumAndRepairOnFullDisk vacuums and repairs a stopped member on a full disk. The state file must not change.
func TestVacuumAndRepairOnFullDisk(t *testing.T) {
	small, resize := disktest.Small(t, 64<<20)
	dir := filepath.Join(small, "data")
	n := serve(t, dir, nil, "--min-free", "1MiB")
	fillState(t, connect(t, n), 24) // 3 MiB
	stop(t, n.Process)
	fill(t, filepath.Join(small, "ballast"))
	before, err := os.ReadFile(filepath.Join(dir, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"vacuum", "--data-dir", dir}, {"check", "--repair", "--yes", "--data-dir", dir}} {
		if code, _, stderr := rowlock(t, n, args...); code == 0 || !strings.Contains(stderr, "no space left") || !strings.Contains(stderr, small) {
			t.Errorf("rowlock %s: exit code %d: %s", strings.Join(args, " "), code, stderr)
		}
		if after, err := os.ReadFile(filepath.Join(dir, "state.db")); err != nil || !bytes.Equal(after, before) {
			t.Errorf("rowlock %s has changed the state: %v", strings.Join(args, " "), err)
		}
	}
	resize(256 << 20)
	must(t, n, "vacuum", "--data-dir", dir)
	must(t, n, "check", "--data-dir", dir)
	must(t, n, "check", "--repair", "--yes", "--data-dir", dir)
}

// TestImportOnFullDisk imports a file into a server whose disk fills up. Once there is free space, the same command imports the rest.
func TestImportOnFullDisk(t *testing.T) {
	const tasks = 80
	from := serve(t, t.TempDir(), nil)
	fillState(t, connect(t, from), tasks) // 10 MiB, stored in both the log and the state
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	must(t, from, "task", "export", "--to", file)
	dir, resize := disktest.Small(t, 40<<20)
	n := serve(t, dir, nil, "--min-free", "31MiB")
	code, _, stderr := rowlock(t, n, "backup", "import", file)
	if code != 4 || !strings.Contains(stderr, "space") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	resize(512 << 20)
	cluster.Eventually(t, "there is free space", func(context.Context) (bool, error) {
		code, _, stderr := rowlock(t, n, "backup", "import", file)
		return code == 0, errors.New(stderr)
	})
	if s, err := statusOf(t, n); err != nil || s.LiveTasks != tasks {
		t.Errorf("status %+v, %v", s, err)
	}
}

// TestLogArchiveOnFullDisk fills the disk that holds the log archive. The server must keep serving, and archive the whole log once there is
// free space.
func TestLogArchiveOnFullDisk(t *testing.T) {
	dest, resize := disktest.Small(t, 4<<20)
	n := serve(t, t.TempDir(), nil, "--archive-to", dest, "--archive-every", "100ms")
	c := connect(t, n)
	fillState(t, c, 48) // 6 MiB
	enqueueMany(t, c, "q", 100)
	cluster.Eventually(t, "the archive can't be written", func(context.Context) (bool, error) {
		return strings.Contains(n.Stderr.String(), "no space left"), nil
	})
	enqueueMany(t, c, "q", 100)
	// One unfinished file is allowed, because a write to the archive may be in progress.
	if left, err := filepath.Glob(filepath.Join(dest, "*", "*", ".unfinished-*")); err != nil || len(left) > 1 {
		t.Errorf("left behind: %q, %v", left, err)
	}
	resize(256 << 20)
	index := appliedIndex(t, n)
	restored := restoreWhenArchived(t, dest, "--to-index", index)
	if s, err := statusOf(t, restored); err != nil || s.LiveTasks != 248 {
		t.Errorf("status %+v, %v", s, err)
	}
}

// TestDoctorAdviceOnFullDisk fills a server's disk with finished tasks until it refuses new ones, and follows the advice of `rowlock doctor`.
func TestDoctorAdviceOnFullDisk(t *testing.T) {
	small, _ := disktest.Small(t, 96<<20)
	n := serve(t, filepath.Join(small, "data"), nil, "--with-worker", "--exec", "true", "--queues", "done", "--min-free", "8MiB")
	payload := filepath.Join(t.TempDir(), "payload")
	if err := os.WriteFile(payload, make([]byte, 200<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	enqueue := func() (int, string) {
		code, _, stderr := rowlock(t, n, "enqueue", "done", "--payload", "@"+payload, "--call-timeout", "1s")
		return code, stderr
	}
	c := connect(t, n)
	for err := error(nil); !errors.Is(err, client.ErrNoSpace); { // the client is faster than the command line
		_, err = c.Enqueue(limited(t), client.Raw("", make([]byte, 200<<10)), client.Queue("done"))
		if err != nil && !errors.Is(err, client.ErrNoSpace) {
			t.Fatal(err)
		}
	}
	cluster.Eventually(t, "the disk is full", func(context.Context) (bool, error) {
		code, stderr := enqueue()
		return code == 4 && strings.Contains(stderr, "no space left"), errors.New(stderr)
	})
	fillLeaving(t, filepath.Join(small, "ballast"), 2<<20)
	cluster.Eventually(t, "all are finished", func(ctx context.Context) (bool, error) {
		q, err := c.Queues().Get(ctx, "done")
		return err == nil && q.Pending+q.Running == 0, err
	})
	_, out, _ := rowlock(t, n, "doctor")
	advice := regexp.MustCompile(`rowlock (queue set done --retention) 1h`).FindStringSubmatch(out)
	if advice == nil || !strings.Contains(out, "not enough disk space for new tasks") {
		t.Fatalf("the doctor says %s", out)
	}
	must(t, n, append(strings.Fields(advice[1]), "1s")...) // the advice suggests one hour, which would keep these recent tasks
	cluster.Eventually(t, "there is free space", func(context.Context) (bool, error) {
		code, stderr := enqueue()
		return code == 0, errors.New(stderr)
	})
}

// TestFullDiskEvictsTaskOutput checks that a server deletes task output to free space before it has to refuse tasks.
func TestFullDiskEvictsTaskOutput(t *testing.T) {
	small, _ := disktest.Small(t, 128<<20)
	n := serve(t, filepath.Join(small, "data"), nil, "--with-worker", "--exec", "yes some words | head -c 1000000 >&2", "--queues", "q", "--min-free", "16MiB")
	c := connect(t, n)
	run := func() string {
		id := enqueue(t, c, "q", "x")
		until(t, c, id, "it completes", isState(client.Completed))
		return id
	}
	kept := func() (bytes int64) {
		for _, file := range filesBelow(t, filepath.Join(small, "data", "output")) {
			if info, err := os.Stat(file); err == nil { // the file may have been deleted
				bytes += info.Size()
			}
		}
		return bytes
	}
	// consumeSpace writes an unrelated file that leaves only the given number of bytes free.
	files := 0
	consumeSpace := func(free uint64) {
		files++ // reusing a name would replace a file instead of taking more space
		var s syscall.Statfs_t
		if err := syscall.Statfs(small, &s); err != nil {
			t.Fatal(err)
		}
		if left := s.Bavail * uint64(s.Bsize); left > free {
			if err := os.WriteFile(filepath.Join(small, fmt.Sprintf("others-%d", files)), make([]byte, left-free), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 40 {
		run()
	}
	cluster.Eventually(t, "the output is kept", func(context.Context) (bool, error) { return kept() > 39e6, fmt.Errorf("%d bytes", kept()) })
	consumeSpace(20 << 20)
	cluster.Eventually(t, "some output is deleted", func(context.Context) (bool, error) { return kept() < 30e6, fmt.Errorf("%d bytes", kept()) })
	if kept() == 0 {
		t.Error("all output was deleted, although some of it fits")
	}
	cluster.Eventually(t, "all output is deleted", func(context.Context) (bool, error) {
		consumeSpace(19 << 20)
		return kept() == 0, fmt.Errorf("%d bytes", kept())
	})
	if stdout := must(t, n, "task", "logs", run()); stdout != "" { // new tasks still run
		t.Errorf("%d bytes are kept of a new task", len(stdout))
	}
}

// fillLeaving writes a file that leaves only the given number of bytes free.
func fillLeaving(t *testing.T, path string, free int64) {
	t.Helper()
	fill(t, path)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, max(info.Size()-free, 0)); err != nil {
		t.Fatal(err)
	}
}

// TestWaitingRepairGivesUpItsCopyOnFullDisk fills the disk of a member that holds a copy of the state, and that cannot restart because
// the cluster needs it.
func TestWaitingRepairGivesUpItsCopyOnFullDisk(t *testing.T) {
	const needle = "needle-0123456789"
	small, _ := disktest.Small(t, 128<<20)
	c := newCluster(t, 3)
	dir := filepath.Join(small, "data")
	c.Members[0].DataDir = dir
	c.Members[0].Flags = []string{"--min-free", "16MiB", "--scrub-every", "1s"}
	c.start(0, 1, 2)
	c.voters(0, 3)
	c.at(0, "task", "cancel", enqueue(t, c.connect(), "q", needle))
	fillState(t, c.connect(), 64)      // 8 MiB
	c.at(0, "check", "--member", "n0") // it writes the state file
	stop(t, c.Node(2).Process)

	flipInPlace(t, filepath.Join(dir, "state.db"), needle)
	awaitText(t, c.Node(0), "voters would be healthy", "doctor")
	free, _, err := disk.Space(dir)
	if err = errors.Join(err, os.WriteFile(filepath.Join(small, "ballast"), make([]byte, free-20<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	awaitText(t, c.Node(0), "before a copy of the state fits", "doctor")
	cluster.Eventually(t, "the cluster accepts tasks", func(context.Context) (bool, error) {
		code, _, _ := rowlock(t, c.Node(1), "enqueue", "q")
		return code == 0, nil
	})
}
