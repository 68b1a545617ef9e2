package store

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

func TestInvalidOptionsAreRejected(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"no directory":     func(o *Options) { o.Dir = "" },
		"no logger":        func(o *Options) { o.Logger = nil },
		"no clock":         func(o *Options) { o.Now = nil },
		"negative reserve": func(o *Options) { o.Reserve = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t.TempDir())
			change(&o)
			if _, err := Open(o); err == nil {
				t.Error("Open accepts it")
			}
			if _, err := OpenLog(o); err == nil {
				t.Error("OpenLog accepts it")
			}
		})
	}
}

// TestCloseUnlocksDespiteInheritedDescriptor keeps a copy of the lock's descriptor, as a child process does between fork and exec.
func TestCloseUnlocksDespiteInheritedDescriptor(t *testing.T) {
	options := testOptions(t.TempDir())
	s, err := Open(options)
	must(t, err)
	inherited, err := syscall.Dup(int(s.lock.Fd()))
	must(t, err)
	defer syscall.Close(inherited)
	must(t, s.Close())
	s, err = Open(options)
	must(t, err)
	must(t, s.Close())
}

// TestOpenRejectsLockedDirectory opens a directory that another process has locked.
func TestOpenRejectsLockedDirectory(t *testing.T) {
	dir := t.TempDir()
	c := startChild(t, "hold", dir)
	c.line(t) // wait until the child holds the lock
	_, err := Open(testOptions(dir))
	if !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), fmt.Sprintf("%s is in use by another process (pid %d)", dir, c.cmd.Process.Pid)) {
		t.Errorf("open: %v", err)
	}
	c.kill(t)
	openTest(t, dir)
}

// TestLimitedAddressSpace runs a store in a process whose address space limit is below DefaultReserve.
func TestLimitedAddressSpace(t *testing.T) {
	dir := t.TempDir()
	c := startChild(t, "limited", dir)
	c.line(t) // wait for the first commit
	c.kill(t)
	if p := openTest(t, dir).Position(); p.Index == 0 {
		t.Error("nothing was committed")
	}
}

// TestCommitSurvivesKill kills a process while it commits and, in every other round, vacuums. The file must hold either the last commit
// that the process reported or the next one.
func TestCommitSurvivesKill(t *testing.T) {
	dir := t.TempDir()
	m, steps := newModel(), uint64(0)
	rounds := 30
	if !suite.Long() {
		rounds = 16 // both roles, each after zero to seven further commits
	}
	for round := range rounds {
		c := startChild(t, []string{"commit", "vacuum"}[round%2], dir)
		told := c.line(t)
		for range round / 2 % 8 {
			told = c.line(t)
		}
		if rest := c.kill(t); len(rest) > 0 {
			told = rest[len(rest)-1]
		}
		last, err := strconv.ParseUint(told, 10, 64)
		must(t, err)
		s := openTest(t, dir)
		if n := s.Position().Index / 10; n != last && n != last+1 {
			t.Fatalf("round %d: the file has commit %d, but the child reported %d", round, n, last)
		}
		for ; steps < s.Position().Index/10; steps++ {
			m.sampleCheckpoint(steps)
		}
		must(t, m.compare(s))
		must(t, s.Close())
	}
	t.Logf("%d commits", steps)
}

// TestPayloadSizes follows payloads at the size limits of each storage location through a change of the task and into the history.
func TestPayloadSizes(t *testing.T) {
	for _, n := range []int{0, 1, inlinePayload - 1, inlinePayload, inlinePayload + 1, chunkBytes, 256 << 10, 5 << 20} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			s := openTest(t, t.TempDir())
			payload := bytes.Repeat([]byte{7}, n)
			want := func(step string) {
				t.Helper()
				got, err := s.Payload(5)
				if err != nil || !bytes.Equal(got, payload) {
					t.Errorf("%s: %d bytes, %v", step, len(got), err)
				}
			}
			must(t, s.Commit(&task.Checkpoint{Tasks: []task.TaskChange{{ID: 5, Record: []byte("a"), Payload: payload}}}, Position{Index: 1}))
			want("new")
			must(t, s.Commit(&task.Checkpoint{Tasks: []task.TaskChange{{ID: 5, Record: []byte("abc"), KeepPayload: true}}}, Position{Index: 2}))
			want("changed")
			must(t, s.Commit(&task.Checkpoint{
				Tasks:   []task.TaskChange{{ID: 5}},
				History: []task.HistoryChunk{{Queue: 1, Tasks: []task.Finished{{ID: 5, Sequence: 1, Record: []byte("f"), PayloadOnDisk: true}}}},
			}, Position{Index: 3}))
			if _, err := s.Payload(5); !errors.Is(err, ErrNotFound) {
				t.Errorf("payload of a finished task: got %v, want ErrNotFound", err)
			}
			v := viewTest(t, s)
			got, err := v.storedByID(5)
			if err != nil || len(got) != 1 || !bytes.Equal(got[0].payload, payload) {
				t.Errorf("history: %v", err)
			}
			must(t, verify(v.tx))
			v.Close()
		})
	}
}

// TestInvalidCheckpointIsRejected checks that a checkpoint that violates an invariant commits nothing and is a fatal error.
func TestInvalidCheckpointIsRejected(t *testing.T) {
	for name, cp := range map[string]*task.Checkpoint{
		"payload to keep is missing": {Tasks: []task.TaskChange{{ID: 9, Record: []byte("x"), KeepPayload: true}}},
		"payload to move is missing": {History: []task.HistoryChunk{{Queue: 1, Tasks: []task.Finished{{ID: 9, Sequence: 1, PayloadOnDisk: true}}}}},
		"sequences with a gap": {History: []task.HistoryChunk{{Queue: 1, Tasks: []task.Finished{
			{ID: 9, Sequence: 1}, {ID: 10, Sequence: 3},
		}}}},
		"unknown kind": {Records: []task.Record{{Kind: 200, Key: []byte("k"), Value: []byte("v")}}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := openTest(t, dir)
			must(t, s.Commit(&task.Checkpoint{}, Position{Index: 1}))
			if err := s.Commit(cp, Position{Index: 2}); err == nil || errors.Is(err, ErrNoSpace) {
				t.Errorf("commit: %v", err)
			}
			if p := s.Position(); p.Index != 1 {
				t.Errorf("position is %d", p.Index)
			}
			if err := s.Commit(&task.Checkpoint{}, Position{Index: 3}); err == nil {
				t.Error("a commit after a fatal one succeeds")
			}
			must(t, s.Close())
			if p := openTest(t, dir).Position(); p.Index != 1 {
				t.Errorf("position after reopening is %d", p.Index)
			}
		})
	}
}

func TestCommitRejectsOlderPosition(t *testing.T) {
	s := openTest(t, t.TempDir())
	must(t, s.Commit(&task.Checkpoint{}, Position{Index: 5, Term: 1}))
	if err := s.Commit(&task.Checkpoint{}, Position{Index: 4, Term: 1}); err == nil {
		t.Error("a commit of an older position succeeds")
	}
	must(t, s.Commit(&task.Checkpoint{}, Position{Index: 5, Term: 1}))
}

func TestCallsFailAfterClose(t *testing.T) {
	s := openTest(t, t.TempDir())
	must(t, s.Close())
	must(t, s.Close())
	if err := s.Commit(&task.Checkpoint{}, Position{}); !errors.Is(err, ErrClosed) {
		t.Errorf("commit: got %v, want ErrClosed", err)
	}
	if _, err := s.Payload(1); !errors.Is(err, ErrClosed) {
		t.Errorf("payload: got %v, want ErrClosed", err)
	}
	if _, _, err := s.Load(); !errors.Is(err, ErrClosed) {
		t.Errorf("load: got %v, want ErrClosed", err)
	}
	if err := s.Replace("nothing"); !errors.Is(err, ErrClosed) {
		t.Errorf("replace: got %v, want ErrClosed", err)
	}
}

// TestTrimKeepsUp checks that expired chunks do not accumulate when more than trimBudget queues each add a chunk to every commit.
func TestTrimKeepsUp(t *testing.T) {
	s := openTest(t, t.TempDir())
	const queues = trimBudget + 500
	for commit := range uint64(4) {
		cp := &task.Checkpoint{}
		for q := range uint32(queues) {
			finished := task.Finished{ID: task.ID(commit*queues + uint64(q) + 1), Sequence: commit + 1, Record: []byte("r")}
			cp.History = append(cp.History, task.HistoryChunk{Queue: q + 1, Tasks: []task.Finished{finished}})
			cp.Trims = append(cp.Trims, task.HistoryTrim{Queue: q + 1, Before: finished.Sequence})
		}
		must(t, s.Commit(cp, Position{Index: commit}))
	}
	v := viewTest(t, s)
	for _, bucket := range []string{bucketHistory, bucketHistoryID} {
		left := 0
		must(t, v.each(bucket, func(_, _ []byte) error { left++; return nil }, nothing))
		if left != queues {
			t.Errorf("%s has %d records for %d retained tasks", bucket, left, queues)
		}
	}
}

// TestTrimIsBounded trims more than one commit may delete. The trimmed tasks must be invisible immediately, and later commits must delete
// the rest, even after the file is reopened.
func TestTrimIsBounded(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir)
	const tasks = 2*trimBudget + 100
	for i := range uint64(3) { // records larger than chunkBytes/2 give one chunk per task
		run := task.HistoryChunk{Queue: 1}
		for n := i * tasks / 3; n < (i+1)*tasks/3; n++ {
			run.Tasks = append(run.Tasks, task.Finished{ID: task.ID(n + 1), Sequence: n, Record: make([]byte, chunkBytes/2+1)})
		}
		must(t, s.Commit(&task.Checkpoint{History: []task.HistoryChunk{run}}, Position{Index: i}))
	}
	cp := &task.Checkpoint{Trims: []task.HistoryTrim{{Queue: 1, Before: tasks - 10}}}
	for commit := range uint64(3) {
		must(t, s.Commit(cp, Position{Index: 10 + commit}))
		cp = &task.Checkpoint{}
		v := viewTest(t, s)
		found, err := v.storedFrom(1, 0, upTo(1<<30))
		must(t, err)
		if len(found) != 10 || found[0].sequence != tasks-10 {
			t.Errorf("commit %d: %d tasks are seen", commit, len(found))
		}
		left := 0
		must(t, v.each(bucketHistory, func(_, _ []byte) error { left++; return nil }, nothing))
		if want := max(10, tasks-int(commit+1)*trimBudget); left != want {
			t.Errorf("commit %d: %d chunks are left, want %d", commit, left, want)
		}
		v.Close()
		must(t, s.Close())
		s = openTest(t, dir)
	}
	must(t, checkIndex(s))
}
