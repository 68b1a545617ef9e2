package store

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// The history of loggedDir: each entry enqueues loggedTasks tasks.
const (
	loggedTasks      = 50
	loggedPrevious   = 4  // index of the previous checkpoint
	loggedCheckpoint = 8  // index of the last one
	loggedEnd        = 10 // index of the last entry
)

// loggedDir creates the directory of a member that crashed, with a log that begins at first.
func loggedDir(t *testing.T, kind LogKind, first uint64) Dir {
	t.Helper()
	o := converted(t.TempDir(), kind)
	s, err := Open(o)
	must(t, err)
	l, err := OpenLog(o)
	must(t, err)
	d := &driver{t: t, m: task.NewMachine(), s: s}
	for d.index < loggedEnd {
		c := &task.Enqueue{}
		for i := range loggedTasks {
			c.Tasks = append(c.Tasks, task.NewTask{Queue: "mail", Payload: fmt.Appendf(nil, "entry %d, task %d.%200s", d.index+1, i, "")})
		}
		d.apply(c)
		data := task.AppendCommand(task.AppendHeader(nil, task.Header{}), c)
		if d.index >= first {
			must(t, l.StoreLog(&raft.Log{Index: d.index, Term: 1, Data: data}))
		}
		if d.index == loggedPrevious || d.index == loggedCheckpoint {
			d.checkpoint(0)
		}
	}
	must(t, errors.Join(l.Close(), s.Close()))
	return Dir(o.Dir)
}

// losePage zeroes the first page of a bucket as of the last commit, or of the list of buckets.
func losePage(t *testing.T, path, bucket string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	must(t, err)
	var page int
	must(t, db.View(func(tx *bbolt.Tx) error {
		b := tx.Cursor().Bucket()
		if bucket != "" {
			b = tx.Bucket([]byte(bucket))
		}
		page = int(b.Root()) * db.Info().PageSize
		return nil
	}))
	must(t, db.Close())
	editFile(t, path, func(b []byte) { clear(b[page : page+4096]) })
}

// damageEntry zeroes the start of a log entry of loggedDir, with the headers that precede it.
func damageEntry(t *testing.T, d Dir, kind LogKind, index int) {
	t.Helper()
	path := d.Log()
	if kind == LogWAL {
		path = d.path(firstSegment)
	}
	editFile(t, path, func(b []byte) {
		text := fmt.Appendf(nil, "entry %d, task 0.", index)
		for at := bytes.Index(b, text); at >= 0; at = bytes.Index(b, text) {
			clear(b[max(at-200, 0) : at+len(text)])
		}
	})
}

// repairedRange repairs a directory, and returns the report with the positions of the state and
// of the end of the log.
func repairedRange(t *testing.T, d Dir) (r *RepairReport, state, end uint64) {
	t.Helper()
	r, err := Repair(t.Context(), testOptions(string(d)))
	must(t, err)
	s := openTest(t, string(d))
	l := openLogTest(t, string(d))
	_, err = l.Reconcile(s.Position())
	must(t, err)
	end, err = l.LastIndex()
	must(t, err)
	return r, s.Position().Index, end
}

func TestRepairUsesAnEarlierState(t *testing.T) { eachKind(t, testRepairUsesAnEarlierState) }

func testRepairUsesAnEarlierState(t *testing.T, kind LogKind) {
	loseTasks := func(t *testing.T, d Dir) { losePage(t, d.State(), bucketTask) }
	loseBuckets := func(t *testing.T, d Dir) { losePage(t, d.State(), "") }
	flip := func(text string) func(*testing.T, Dir) {
		return func(t *testing.T, d Dir) {
			editFile(t, d.State(), func(b []byte) { copy(b, bytes.ReplaceAll(b, []byte(text), bytes.ToUpper([]byte(text)))) })
		}
	}
	for name, c := range map[string]struct {
		first  uint64 // of the log
		damage func(*testing.T, Dir)
		want   uint64 // position of the repaired state
		lost   int    // records
	}{
		"index":                         {loggedPrevious + 1, loseTasks, loggedPrevious, 0},
		"list of buckets":               {loggedPrevious, loseBuckets, loggedPrevious, 0},
		"new payload":                   {2, flip("entry 7, task 1."), loggedPrevious, 0},
		"old payload":                   {2, flip("entry 1, task 1."), loggedCheckpoint, 1},
		"old payload, and a whole log":  {1, flip("entry 1, task 1."), 0, 0},
		"emptied file, and a whole log": {1, func(t *testing.T, d Dir) { must(t, os.Truncate(d.State(), 0)) }, 0, 0},
		"index and an old payload": {2, func(t *testing.T, d Dir) {
			loseTasks(t, d)
			flip("entry 1, task 1.")(t, d)
		}, loggedPrevious, 1},
		"index, and a gap before the log": {loggedPrevious + 2, loseTasks, loggedCheckpoint, loggedCheckpoint * loggedTasks},
		"index and an entry": {2, func(t *testing.T, d Dir) {
			loseTasks(t, d)
			damageEntry(t, d, kind, loggedPrevious+2)
		}, loggedCheckpoint, loggedCheckpoint * loggedTasks},
	} {
		t.Run(name, func(t *testing.T) {
			d := loggedDir(t, kind, c.first)
			c.damage(t, d)
			r, state, end := repairedRange(t, d)
			if state != c.want || end != loggedEnd || r.Records != c.lost || r.LogLost {
				t.Errorf("got the state at %d, the log up to %d and %+v, want %d, %d and %d lost records", state, end, r, c.want, loggedEnd, c.lost)
			}
			var stored struct {
				LostTasks int `json:"lost_tasks"`
			}
			text, err := os.ReadFile(filepath.Join(r.Quarantine, "report.json"))
			must(t, errors.Join(err, json.Unmarshal(text, &stored)))
			if stored.LostTasks != c.lost {
				t.Errorf("got the report %s, want %d lost tasks", text, c.lost)
			}
		})
	}
}

// TestRepairDoesNotUndoARestore damages a file whose previous commit is the state of the backup,
// from which the log of the restored cluster does not continue.
func TestRepairDoesNotUndoARestore(t *testing.T) {
	d := loggedDir(t, LogWAL, loggedCheckpoint+1)
	founding := Position{Index: loggedCheckpoint, Term: 1, Configuration: []byte("new"), ConfigurationIndex: loggedCheckpoint}
	must(t, MoveImage(d.State(), founding, nil))
	losePage(t, d.State(), "")
	if _, err := Repair(t.Context(), testOptions(string(d))); !errors.Is(err, ErrBeyondRepair) {
		t.Errorf("got %v, want ErrBeyondRepair", err)
	}
}

func TestRepairRefusesToKeepNothing(t *testing.T) {
	d := loggedDir(t, LogWAL, 2)
	must(t, os.Remove(d.State()))
	if err := start(string(d)); !errors.Is(err, ErrCorrupt) { // creates an empty state file
		t.Fatalf("start: got %v, want ErrCorrupt", err)
	}
	if _, err := Repair(t.Context(), testOptions(string(d))); !errors.Is(err, ErrBeyondRepair) {
		t.Errorf("got %v, want ErrBeyondRepair", err)
	}
}

func TestRepairSkipsEntriesThatTheStateIncludes(t *testing.T) {
	eachKind(t, func(t *testing.T, kind LogKind) {
		for damaged, lost := range map[int]bool{2: false, loggedCheckpoint - 1: false, loggedEnd: true} {
			d := loggedDir(t, kind, 2)
			damageEntry(t, d, kind, damaged)
			if r, _, end := repairedRange(t, d); (end < loggedEnd) != lost || r.LogLost != lost {
				t.Errorf("entry %d: got the log up to %d and %+v, want a loss: %t", damaged, end, r, lost)
			}
		}
	})
}

func TestRepairReportsAnOlderVersionOfARecord(t *testing.T) {
	d := loggedDir(t, LogWAL, loggedEnd-1)
	editBolt(t, d.State(), func(tx *bbolt.Tx) error {
		key := digestKey(bucketTask)
		return putMeta(tx, key, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, loggedCheckpoint*loggedTasks), 1))
	})
	editBolt(t, d.State(), func(*bbolt.Tx) error { return nil }) // the previous commit is no better
	if r, _, _ := repairedRange(t, d); len(r.Notes) == 0 {
		t.Errorf("got %+v, want a note", r)
	}
}
