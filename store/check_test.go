package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

// flips returns the number of bits that TestFlippedBitsOfADirectory flips. `make flips` sets it to 10,000 through the environment.
func flips(t *testing.T) int {
	if s := os.Getenv("ROWLOCK_TEST_FLIPS"); s != "" {
		n, err := strconv.Atoi(s)
		must(t, err)
		return n
	}
	if !suite.Long() {
		return 30
	}
	return 300
}

// memberDir creates the data directory of a stopped member with pending, running and finished tasks.
func memberDir(t *testing.T, kind LogKind) string {
	t.Helper()
	dir := t.TempDir()
	o := converted(dir, kind)
	o.Reserve = 1 // keep the files small
	s, err := Open(o)
	must(t, err)
	must(t, SaveIdentity(dir, Identity{NodeID: "n1", Incarnation: "0011", ClusterID: "c"}))
	l, err := OpenLog(o)
	must(t, err)
	m, _, err := s.Load()
	must(t, err)
	d := &driver{t: t, m: m, s: s}
	d.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	session := uint64(d.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "mail", Weight: 1}}}).Items[0].ID)
	for round := range 4 {
		var tasks []task.NewTask
		for i := range 24 {
			tasks = append(tasks, task.NewTask{
				Queue: "mail", Kind: "k", Payload: bytes.Repeat([]byte{byte(i)}, i*i*9), FairKey: fmt.Sprint(i % 3), UniqueKey: fmt.Sprint(round, "-", i),
			})
		}
		d.apply(&task.Enqueue{Tasks: tasks})
		var outcomes []task.Outcome
		for _, x := range d.apply(&task.Lease{Session: session, Max: 12}).Leased {
			outcomes = append(outcomes, task.Outcome{ID: x.ID, Token: x.Token, Kind: task.OutcomeComplete, Data: []byte("result")})
		}
		d.apply(&task.Finish{Outcomes: outcomes[1:]})
		d.checkpoint(0)
		must(t, l.DeleteRange(1, d.index-2))
		must(t, l.StoreLogs([]*raft.Log{entry(d.index-1, 100), entry(d.index, 20<<10)}))
	}
	must(t, l.SetUint64([]byte("CurrentTerm"), 3))
	must(t, errors.Join(l.Close(), s.Close()))
	return dir
}

// readDir reads all data that a member could serve from dir.
func readDir(dir string) (all []any, err error) {
	id, ok, err := LoadIdentity(dir)
	if err != nil || !ok {
		return nil, errors.Join(err, fmt.Errorf("identity: %v", ok))
	}
	s, err := Open(testOptions(dir))
	if err != nil {
		return nil, err
	}
	defer s.Close()
	m, p, err := s.Load()
	if err != nil {
		return nil, err
	}
	all = append(all, id, p, m.Hash(), m.View().LiveTasks())
	v, err := s.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	live, _ := m.View().List(task.ListFilter{Limit: 10_000, Scan: 10_000})
	for _, x := range live {
		payload, err := v.Payload(x.ID)
		if err != nil {
			return nil, err
		}
		all = append(all, x.ID, payload)
	}
	for _, q := range m.View().Queues("", 100) {
		done, err := v.FinishedFrom(q.Number, q.History.First, 10_000)
		if err != nil {
			return nil, err
		}
		for _, x := range done {
			byID, ok, err := v.Finished(x.ID)
			if err != nil || !ok || !reflect.DeepEqual(byID, x) {
				return nil, errors.Join(err, fmt.Errorf("task %v isn't the one in the list", x.ID))
			}
			all = append(all, x)
		}
	}
	log, err := entriesOf(dir)
	return append(all, log...), err
}

func entriesOf(dir string) (all []any, err error) {
	l, err := OpenLog(testOptions(dir))
	if err != nil {
		return nil, err
	}
	defer l.Close()
	first, err := l.FirstIndex()
	if err != nil {
		return nil, err
	}
	last, err := l.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := first; i <= last; i++ {
		var e raft.Log
		if err := l.GetLog(i, &e); err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	term, err := l.GetUint64([]byte("CurrentTerm"))
	return append(all, term), err
}

// TestFlippedBitsOfADirectory flips one bit at a time in a member's files. Reading everything must return either the original data or an
// error. If CheckDir finds no problem, it must return the original data.
func TestFlippedBitsOfADirectory(t *testing.T) { eachKind(t, testFlippedBitsOfADirectory) }

func testFlippedBitsOfADirectory(t *testing.T, kind LogKind) {
	dir := memberDir(t, kind)
	want, err := readDir(dir)
	must(t, err)
	files := map[string][]byte{}
	var names []string
	total := 0
	paths := []string{Dir(dir).State(), Dir(dir).Log(), Dir(dir).Identity()}
	if kind == LogWAL {
		paths = append(paths, filepath.Join(dir, firstSegment))
	}
	for _, name := range paths {
		data, err := os.ReadFile(name)
		must(t, err)
		files[name], names, total = data, append(names, name), total+len(data)
	}
	random := rand.New(rand.NewPCG(1, 2))
	refused, found := 0, 0
	for range flips(t) {
		name := names[0]
		switch random.IntN(10) {
		case 0:
			name = Dir(dir).Identity()
		case 1, 2, 3:
			name = Dir(dir).Log()
		case 4, 5:
			name = names[len(names)-1]
		}
		used := len(files[name])
		if name == filepath.Join(dir, firstSegment) {
			used = len(bytes.TrimRight(files[name], "\x00"))
		}
		at, bit := random.IntN(used), byte(1)<<random.IntN(8)
		damaged := bytes.Clone(files[name])
		damaged[at] ^= bit
		must(t, os.WriteFile(name, damaged, 0o600))
		report, err := CheckDir(t.Context(), dir, CheckOptions{})
		if err != nil {
			t.Fatalf("byte %d of %s: check: %v", at, filepath.Base(name), err)
		}
		got, err := readDir(dir)
		switch {
		case err != nil:
			refused++
		case !reflect.DeepEqual(got, want):
			t.Errorf("byte %d of %s, bit %d: read different data without an error", at, filepath.Base(name), bit)
		}
		if !report.Sound() {
			found++
		} else if err != nil {
			t.Errorf("byte %d of %s, bit %d: the check found nothing, but reading failed: %v", at, filepath.Base(name), bit, err)
		}
		for name, data := range files {
			must(t, os.WriteFile(name, data, 0o600))
		}
	}
	t.Logf("%d of %d bytes' flips were refused, the check found %d", refused, total, found)
	if refused == 0 || found < refused {
		t.Errorf("%d refused, %d found", refused, found)
	}
}

func TestCheckNamesDamagedSegments(t *testing.T) {
	for name, damage := range map[string]func(dir string) error{
		"missing":   func(dir string) error { return os.RemoveAll(Dir(dir).Segments()) },
		"truncated": func(dir string) error { return os.Truncate(filepath.Join(dir, firstSegment), 10) },
	} {
		dir := memberDir(t, LogWAL)
		must(t, damage(dir))
		r, err := CheckDir(t.Context(), dir, CheckOptions{})
		must(t, err)
		if r.Total != 1 || r.Findings[0].File != "raft-log" {
			t.Errorf("%s: found %+v, want one finding in raft-log", name, r.Findings)
		}
	}
}

func TestCheckDir(t *testing.T) { eachKind(t, testCheckDir) }

func testCheckDir(t *testing.T, kind LogKind) {
	dir := memberDir(t, kind)
	sound := func(step string) *CheckReport {
		t.Helper()
		r, err := CheckDir(t.Context(), dir, CheckOptions{})
		must(t, err)
		if !r.Sound() || !r.Loaded || r.LiveTasks == 0 || r.Hash == 0 || r.LogEntries == 0 || r.Records == 0 {
			t.Fatalf("%s: %+v", step, r)
		}
		return r
	}
	before := map[string][]byte{}
	for _, name := range []string{Dir(dir).State(), Dir(dir).Log(), Dir(dir).Identity()} {
		data, err := os.ReadFile(name)
		must(t, err)
		before[name] = data
	}
	sound("a stopped member")
	for name, data := range before {
		if now, err := os.ReadFile(name); err != nil || !bytes.Equal(now, data) {
			t.Errorf("the check has changed %s: %v", name, err)
		}
	}
	for name, c := range map[string]struct {
		damage func(tx *bbolt.Tx) error
		part   string
	}{
		"a task without its payload": {func(tx *bbolt.Tx) error {
			k, _ := tx.Bucket([]byte(bucketPayload)).Cursor().First()
			return tx.Bucket([]byte(bucketPayload)).Delete(k)
		}, bucketTask},
		"a lost task": {func(tx *bbolt.Tx) error {
			k, _ := tx.Bucket([]byte(bucketTask)).Cursor().First()
			return tx.Bucket([]byte(bucketTask)).Delete(k)
		}, "digests"},
		"a lost chunk": {func(tx *bbolt.Tx) error {
			k, _ := tx.Bucket([]byte(bucketHistory)).Cursor().Last()
			return tx.Bucket([]byte(bucketHistory)).Delete(k)
		}, bucketHistory},
		"a lost index": {func(tx *bbolt.Tx) error {
			k, _ := tx.Bucket([]byte(bucketHistoryID)).Cursor().First()
			return tx.Bucket([]byte(bucketHistoryID)).Delete(k)
		}, bucketHistory},
		"a payload of no task": {func(tx *bbolt.Tx) error {
			key := taskKey(1 << 40)
			return tx.Bucket([]byte(bucketPayload)).Put(key[:], frame(&arena{}, key[:], []byte("x")))
		}, bucketPayload},
		"a lost session": {func(tx *bbolt.Tx) error {
			b := tx.Bucket([]byte(bucketOf(task.KindSession)))
			k, _ := b.Cursor().First()
			return b.Delete(k)
		}, "state"},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := bbolt.Open(Dir(dir).State(), 0o600, boltOptions(0))
			must(t, err)
			must(t, db.Update(c.damage))
			must(t, db.Close())
			defer func() { must(t, os.WriteFile(Dir(dir).State(), before[Dir(dir).State()], 0o600)) }()
			r, err := CheckDir(t.Context(), dir, CheckOptions{})
			must(t, err)
			for _, f := range r.Findings {
				if f.Part == c.part {
					return
				}
			}
			t.Errorf("found %v", r.Findings)
		})
	}
	must(t, MarkDiverged(dir, "after entry 7"))
	if r, err := CheckDir(t.Context(), dir, CheckOptions{}); err != nil || r.Total != 1 || r.Findings[0].File != "diverged" {
		t.Errorf("diverged: %+v, %v", r, err)
	}
	must(t, os.Remove(Dir(dir).Diverged()))
	must(t, os.Remove(Dir(dir).Log()))
	if r, err := CheckDir(t.Context(), dir, CheckOptions{}); err != nil || r.Total != 1 || r.Findings[0].File != logFile ||
		!strings.Contains(r.Findings[0].Text, "normal for a restored directory") {
		t.Errorf("without a log: %+v, %v", r, err)
	}
	openTest(t, dir)
	if _, err := CheckDir(t.Context(), dir, CheckOptions{}); !errors.Is(err, ErrLocked) {
		t.Errorf("while a member has the directory: got %v, want ErrLocked", err)
	}
}
