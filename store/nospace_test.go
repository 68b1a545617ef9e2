package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// fillDisk fills the disk with a file, and returns a function that removes it.
func fillDisk(t *testing.T, dir string) func() {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "ballast"))
	must(t, err)
	defer f.Close()
	for block := make([]byte, 4096); ; {
		if _, err := f.Write(block); err != nil {
			if !errors.Is(err, syscall.ENOSPC) {
				t.Fatal(err)
			}
			return func() { must(t, os.Remove(f.Name())) }
		}
	}
}

// bigCheckpoint returns a checkpoint of n bytes of new tasks, with IDs from id.
func bigCheckpoint(id task.ID, n int) *task.Checkpoint {
	cp := &task.Checkpoint{}
	for ; n > 0; n -= 1000 {
		cp.Tasks = append(cp.Tasks, task.TaskChange{ID: id, Record: []byte("record"), Payload: bytes.Repeat([]byte{byte(n)}, 1000)})
		id++
	}
	return cp
}

// TestNoSpace checks that a commit on a full disk changes nothing, and succeeds when retried with free space.
func TestNoSpace(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 48<<20)
	s := openTest(t, dir)
	want := fill(t, s, 3)
	reader := viewTest(t, s) // bbolt must preserve this view's pages throughout
	remove := fillDisk(t, dir)
	cp := bigCheckpoint(1000, 20<<20)
	for range 3 {
		if err := s.Commit(cp, Position{Index: 100}); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("commit on a full disk: got %v, want ErrNoSpace", err)
		}
		if s.boltLogger.stopped.Swap(0) != 1 {
			t.Error("the watchdog timer was not stopped when the commit failed")
		}
		must(t, want.compare(s))
	}
	remove()
	must(t, s.Commit(cp, Position{Index: 100}))
	payload, err := s.Payload(1000 + task.ID(len(cp.Tasks)) - 1)
	if err != nil || len(payload) != 1000 {
		t.Errorf("payload: %d bytes, %v", len(payload), err)
	}
	must(t, want.compareLive(reader))
	reader.Close()
	must(t, s.Close())
	s = openTest(t, dir)
	if p := s.Position(); p.Index != 100 {
		t.Errorf("position is %d", p.Index)
	}
	must(t, s.Close())
	_, err = PrepareImage(Dir(dir).State())
	must(t, err)
}

// TestNoSpaceInLargeCheckpoint fills the disk during a checkpoint of several transactions. The state must not change, the space of the
// earlier transactions must become free, and a retry must succeed.
func TestNoSpaceInLargeCheckpoint(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 64<<20)
	d := &driver{t: t, m: task.NewMachine(), s: openTest(t, dir)}
	d.s.options.TransactionBytes = smallTransaction
	ids := d.enqueueLarge("q", largeTasks)
	d.checkpoint(0)
	before := digestsOf(t, d.s)
	spare := filepath.Join(dir, "spare")
	must(t, os.WriteFile(spare, make([]byte, largeTasks*largeValue/2), 0o600))
	remove := fillDisk(t, dir)
	must(t, os.Remove(spare))
	d.apply(&task.Cancel{IDs: ids})
	d.m.Freeze()
	for !d.m.Capture(largeTasks) {
	}
	for range 2 {
		if err := d.s.Commit(d.m.Frozen(), Position{Index: d.index}); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("commit on a full disk: got %v, want ErrNoSpace", err)
		}
		if got := digestsOf(t, d.s); got != before {
			t.Fatalf("got %s after the failed commit, want %s", got, before)
		}
	}
	remove()
	must(t, d.s.Commit(d.m.Frozen(), Position{Index: d.index}))
	must(t, d.s.Close())
	report, err := CheckImage(t.Context(), Dir(dir).State(), CheckOptions{})
	if must(t, err); !report.Sound() || report.Hash != d.m.Hash() {
		t.Errorf("got hash %x and findings %v, want %x and none", report.Hash, report.Findings, d.m.Hash())
	}
}

// TestNoSpaceForTheLog checks that a log write on a full disk changes nothing, and succeeds when retried with free space.
func TestNoSpaceForTheLog(t *testing.T) { eachKind(t, testNoSpaceForTheLog) }

func testNoSpaceForTheLog(t *testing.T, kind LogKind) {
	suite.System(t)
	dir, _ := disktest.Small(t, 48<<20)
	openTest(t, dir)
	l := newLogIn(t, dir, kind)
	must(t, l.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("first")}))
	remove := fillDisk(t, dir)
	var logs []*raft.Log
	for i := range uint64(40) {
		logs = append(logs, &raft.Log{Index: 2 + i, Term: 1, Data: make([]byte, 512<<10)})
	}
	if err := l.StoreLogs(logs); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("write to a full disk: got %v, want ErrNoSpace", err)
	}
	if kind == LogBolt && l.boltLogger.stopped.Load() != 1 {
		t.Error("the watchdog timer was not stopped when the write failed")
	}
	if last, err := l.LastIndex(); last != 1 || err != nil {
		t.Errorf("last index is %d, %v", last, err)
	}
	if n := l.Bytes(); n > 1000 {
		t.Errorf("%d bytes are counted", n)
	}
	remove()
	must(t, l.StoreLogs(logs))
	var log raft.Log
	must(t, l.GetLog(41, &log))
}

// TestNoSpaceToOpen opens a store on a full disk.
func TestNoSpaceToOpen(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 1<<20)
	fillDisk(t, dir)
	if _, err := Open(testOptions(dir)); !errors.Is(err, ErrNoSpace) {
		t.Errorf("open: got %v, want ErrNoSpace", err)
	}
	if err := SaveIdentity(dir, Identity{NodeID: "a", Incarnation: "b"}); !errors.Is(err, ErrNoSpace) {
		t.Errorf("save identity: got %v, want ErrNoSpace", err)
	}
}

func TestNoSpaceForARepair(t *testing.T) {
	suite.System(t)
	dir, resize := disktest.Small(t, 64<<20)
	s, err := Open(testOptions(dir))
	must(t, err)
	var large task.Checkpoint
	for i := range 3 * salvageStep >> 20 {
		large.Records = append(large.Records, task.Record{Kind: task.KindDocument, Key: []byte{byte(i)}, Value: make([]byte, 1<<20)})
	}
	must(t, errors.Join(s.Commit(&large, Position{Index: 1, Term: 1}), s.Close()))

	// The disk fills while the records are salvaged.
	resize(32 << 20)
	quarantine, err := newQuarantine(Dir(dir), time.Now())
	must(t, err)
	defer quarantine.discard()
	r := &repair{options: testOptions(dir), dir: Dir(dir), quarantine: quarantine, ctx: t.Context(), source: Dir(dir).State()}
	if err := r.build(r.dir.temporaryPath("repaired.db")); !errors.Is(err, ErrNoSpace) || errors.Is(err, ErrBeyondRepair) {
		t.Errorf("got %v, want only ErrNoSpace", err)
	}
}
