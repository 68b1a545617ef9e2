package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// logModel is a simple in-memory model of a log.
type logModel struct {
	first, last uint64 // range of entries; last is 0 if the log is empty
	version     map[uint64]byte
	votes       uint64
}

// change draws one of the changes that Raft makes to a log, and applies it.
func (m *logModel) change(t *rapid.T, l *LogStore) error {
	write := func(from uint64) error {
		return m.write(l, from, rapid.SliceOfN(rapid.Byte(), 1, 5).Draw(t, "versions")...)
	}
	switch rapid.SampledFrom([]string{"append", "append", "append", "rewrite", "compact", "truncate", "clear", "vote"}).Draw(t, "change") {
	case "append":
		if m.last == 0 {
			return write(rapid.Uint64Range(1, 1000).Draw(t, "first"))
		}
		return write(m.last + 1)
	case "rewrite":
		if m.last > 0 {
			return write(rapid.Uint64Range(m.first, m.last).Draw(t, "from"))
		}
	case "compact":
		if m.last > m.first {
			return m.compact(l, rapid.Uint64Range(m.first, m.last-1).Draw(t, "to"))
		}
	case "truncate":
		if m.last > m.first {
			return m.truncate(l, rapid.Uint64Range(m.first+1, m.last).Draw(t, "from"))
		}
	case "clear":
		if m.last > 0 && rapid.IntRange(0, 3).Draw(t, "really") == 0 {
			return m.truncate(l, m.first)
		}
	case "vote":
		return m.vote(l)
	}
	return nil
}

// write stores one entry per version, starting at index from. Like Raft, it first deletes the conflicting entries.
func (m *logModel) write(l *LogStore, from uint64, versions ...byte) error {
	if from <= m.last {
		if err := m.truncate(l, from); err != nil {
			return err
		}
	}
	if m.last == 0 {
		m.first = from
	}
	var logs []*raft.Log
	for i, version := range versions {
		m.last = from + uint64(i)
		m.version[m.last] = version
		logs = append(logs, modelEntry(m.last, version))
	}
	return l.StoreLogs(logs)
}

// compact deletes the entries up to and including index to.
func (m *logModel) compact(l *LogStore, to uint64) error {
	err := l.DeleteRange(m.first, to)
	m.first = to + 1
	return err
}

// truncate deletes the entries from index from onwards.
func (m *logModel) truncate(l *LogStore, from uint64) error {
	err := l.DeleteRange(from, m.last)
	if m.last = from - 1; from == m.first {
		m.last = 0
	}
	return err
}

func (m *logModel) vote(l *LogStore) error {
	m.votes++
	return l.SetUint64([]byte("votes"), m.votes)
}

func modelEntry(index uint64, version byte) *raft.Log {
	e := entry(index, 100+int(version)*300)
	e.Term = uint64(version)
	return e
}

func (m *logModel) compare(l *LogStore) error {
	if m.last > 0 {
		for i := m.first; i <= m.last; i++ {
			var got raft.Log
			if err := l.GetLog(i, &got); err != nil {
				return err
			}
			if !sameEntry(&got, modelEntry(i, m.version[i])) {
				return fmt.Errorf("entry %d is of version %d, want %d", i, got.Term, m.version[i])
			}
		}
	}
	first, err := l.FirstIndex()
	last, err2 := l.LastIndex()
	if want := m.first; err != nil || err2 != nil || last != m.last || (last > 0 && first != want) || (last == 0 && first != 0) {
		return fmt.Errorf("entries %d to %d, want %d to %d: %w", first, last, m.first, m.last, errors.Join(err, err2))
	}
	if m.votes > 0 {
		if n, err := l.GetUint64([]byte("votes")); n != m.votes || err != nil {
			return fmt.Errorf("vote %d, want %d, %w", n, m.votes, err)
		}
	}
	return nil
}

// TestLogVacuumModel changes a log at random at every step of a vacuum. The result must include every change.
func TestLogVacuumModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "rowlock-store") //nolint:usetesting // each check has one of its own
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		s, err := Open(testOptions(dir))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close() }()
		o := testOptions(dir)
		o.LogKind = LogBolt
		l, err := OpenLog(o)
		if err != nil {
			t.Fatal(err)
		}
		m := &logModel{version: map[uint64]byte{}}
		change := func() {
			if err := m.change(t, l); err != nil {
				t.Fatal(err)
			}
		}
		for range rapid.IntRange(0, 20).Draw(t, "before") {
			change()
		}
		v := &logVacuum{log: l, path: filepath.Join(dir, "incoming", "copy"), pace: newPace(unthrottled(nil), int64(l.Bytes()))}
		v.pace.step = func() {
			for range rapid.IntRange(0, 2).Draw(t, "meanwhile") {
				change()
			}
		}
		if err := v.run(t.Context()); err != nil && !errors.Is(err, ErrVacuumBehind) {
			t.Fatal(err)
		}
		if err := m.compare(l); err != nil {
			t.Fatal(err)
		}
		change()
		size := l.Bytes()
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if l, err = OpenLog(testOptions(dir)); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(m.compare(l), l.Close()); err != nil {
			t.Fatal(err)
		}
		if size == 0 != (m.last == 0) {
			t.Fatalf("%d bytes", size)
		}
	})
}

// TestLogVacuumOfATruncatedLog truncates the log before each step of a vacuum in turn. The copy must drop the deleted entries, even
// though no new entries replace them.
func TestLogVacuumOfATruncatedLog(t *testing.T) {
	for at, steps := 0, 1; at < steps; at++ {
		l, dir := newLog(t, LogBolt)
		m := &logModel{version: map[uint64]byte{}}
		must(t, m.write(l, 2, bytes.Repeat([]byte{200}, 15)...))
		must(t, m.compact(l, 2))
		v := &logVacuum{log: l, path: filepath.Join(dir, "incoming", "copy"), pace: newPace(unthrottled(nil), int64(l.Bytes()))}
		steps = 0
		v.pace.step = func() {
			if steps == at {
				must(t, m.truncate(l, 5))
			}
			steps++
		}
		must(t, v.run(t.Context()))
		if m.last != 4 {
			t.Fatalf("the vacuum had no step %d", at)
		}
		if err := m.compare(l); err != nil {
			t.Errorf("truncated at step %d: %v", at, err)
		}
	}
}

// TestLogVacuumRewoundAndCompacted rewrites the end of the log during a vacuum, and then compacts it past all entries that are still valid
// in the copy. The vacuum must discard the whole copy.
func TestLogVacuumRewoundAndCompacted(t *testing.T) {
	l, dir := newLog(t, LogBolt)
	write := func(from, to uint64) {
		for i := from; i <= to; i++ {
			must(t, l.StoreLog(entry(i, 5)))
		}
	}
	write(1, 11)
	v := &logVacuum{log: l, path: filepath.Join(dir, "incoming", "copy"), pace: newPace(unthrottled(nil), int64(l.Bytes()))}
	must(t, v.begin())
	must(t, v.copy(t.Context()))
	must(t, l.DeleteRange(5, 11))
	write(5, 8)
	must(t, l.DeleteRange(1, 6))
	var err error
	v.fresh, err = openLogFile(v.path, boltOptions(l.options.reserve()), &logWalk{sizes: &logSizes{}, keys: map[string]struct{}{}})
	must(t, err)
	l.writeMu.Lock()
	err = v.finishCopy()
	l.writeMu.Unlock()
	must(t, errors.Join(err, v.fresh.Close()))
	if v.first != 7 || v.last != 8 {
		t.Errorf("the copy holds entries %d to %d, want 7 to 8", v.first, v.last)
	}
}

func TestLogVacuum(t *testing.T) {
	l, dir := newLog(t, LogBolt)
	for i := uint64(1); i <= 64; i++ {
		must(t, l.StoreLog(entry(i, 200<<10)))
	}
	must(t, l.DeleteRange(1, 60))
	must(t, l.SetUint64([]byte("CurrentTerm"), 7))
	told := 0
	r, err := l.Vacuum(t.Context(), unthrottled(func(VacuumProgress) { told++ }))
	must(t, err)
	if r.Before < 12<<20 || r.After > r.Before/4 || told == 0 {
		t.Errorf("from %d to %d bytes, %d reports", r.Before, r.After, told)
	}
	must(t, l.StoreLog(entry(65, 5)))
	must(t, l.Close())
	l, err = OpenLog(testOptions(dir))
	must(t, err)
	for i := uint64(61); i <= 65; i++ {
		var got raft.Log
		must(t, l.GetLog(i, &got))
	}
	if n, err := l.GetUint64([]byte("CurrentTerm")); n != 7 || err != nil {
		t.Errorf("term is %d, %v", n, err)
	}
	must(t, l.Close())
}

// TestFailedLogVacuumChangesNothing fails a vacuum by filling the disk and by closing the log. The log must remain usable.
func TestFailedLogVacuumChangesNothing(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 32<<20)
	openTest(t, dir)
	l := newLogIn(t, dir, LogBolt)
	for i := uint64(1); i <= 20; i++ {
		must(t, l.StoreLog(entry(i, 200<<10)))
	}
	remove := fillDisk(t, dir)
	if _, err := l.Vacuum(t.Context(), unthrottled(nil)); !errors.Is(err, ErrNoSpace) {
		t.Errorf("vacuum on a full disk: got %v, want ErrNoSpace", err)
	}
	v := &logVacuum{log: l, path: filepath.Join(dir, "incoming", "copy"), pace: newPace(unthrottled(nil), 1<<20)}
	if err := v.run(t.Context()); !errors.Is(err, ErrNoSpace) {
		t.Errorf("vacuum that fills the disk: got %v, want ErrNoSpace", err)
	}
	remove()
	_ = os.Remove(v.path)
	must(t, l.StoreLog(entry(21, 100)))
	v = &logVacuum{log: l, path: v.path, pace: newPace(unthrottled(nil), 1<<20)}
	v.pace.step = func() {
		l.writeMu.Lock()
		defer l.writeMu.Unlock()
		l.failed = ErrClosed
	}
	if err := v.run(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("vacuum of a closed log: got %v, want ErrClosed", err)
	}
	l.failed = nil
	var got raft.Log
	must(t, l.GetLog(21, &got))
	must(t, l.StoreLog(entry(22, 100)))
}

// Parameters of the child process in TestLogVacuumSurvivesKill. It appends entries, periodically rewrites the last ones, deletes the first
// ones, and votes.
const (
	killedEntry   = 20 << 10 // size of an entry in bytes
	killedEntries = 100      // number of entries retained
	killedRewrite = 7        // number of writes between rewrites of the last entries
)

// writeLogForever writes a log while vacuuming it continuously, and prints the number of each write once it is durable.
func writeLogForever(dir string) error {
	s, err := Open(testOptions(dir))
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	l, err := OpenLog(testOptions(dir))
	if err != nil {
		return err
	}
	next, err := l.GetUint64([]byte("votes"))
	if err != nil && err.Error() != "not found" {
		return err
	}
	go vacuumLogForever(l)
	for ; ; next++ {
		if err := writeLog(l, next); err != nil {
			return err
		}
		if _, err := fmt.Println(next); err != nil {
			return err
		}
	}
}

func vacuumLogForever(l *LogStore) {
	for {
		if _, err := l.Vacuum(context.Background(), unthrottled(nil)); err != nil && !errors.Is(err, ErrVacuumBehind) {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

// writeLog performs write n, which stores entry n+1 with term n+1 and then records its completion as a vote. It is idempotent.
func writeLog(l *LogStore, n uint64) error {
	first, last := n+1, n+1
	if n%killedRewrite == 0 && n > killedEntries {
		first = n - 2 // rewrite these entries with a newer term
	}
	var logs []*raft.Log
	for i := first; i <= last; i++ {
		logs = append(logs, killedLog(i, n+1))
	}
	if at, err := l.LastIndex(); err != nil {
		return err
	} else if at >= first {
		if err := l.DeleteRange(first, at); err != nil {
			return err
		}
	}
	if err := l.StoreLogs(logs); err != nil {
		return err
	}
	if n > killedEntries {
		if from, err := l.FirstIndex(); err != nil {
			return err
		} else if to := n - killedEntries; from <= to {
			if err := l.DeleteRange(from, to); err != nil {
				return err
			}
		}
	}
	return l.SetUint64([]byte("votes"), n+1)
}

func killedLog(index, term uint64) *raft.Log {
	e := entry(index, killedEntry)
	e.Term = term
	return e
}

// killedTerm returns the expected term of the entry at index after the given number of writes. The last write that stored the entry
// determines its term.
func killedTerm(index, writes uint64) uint64 {
	term := index
	for n := index; n < min(index+3, writes); n++ { // a rewrite writes entries n-2 to n+1
		if n%killedRewrite == 0 && n > killedEntries {
			term = max(term, n+1)
		}
	}
	return term
}

// TestLogVacuumSurvivesKill kills a process that is writing and vacuuming its log. The log must be intact, and must reflect either the last
// write that the process reported or the next one.
func TestLogVacuumSurvivesKill(t *testing.T) { eachKind(t, testLogVacuumSurvivesKill) }

func testLogVacuumSurvivesKill(t *testing.T, kind LogKind) {
	dir := t.TempDir()
	s := openTest(t, dir)
	must(t, createLog(Dir(dir), kind))
	must(t, s.Close())
	rounds := 40
	if !suite.Long() {
		rounds = 8
	}
	for round := range rounds {
		c := startChild(t, "log", dir)
		told := c.line(t)
		for range 1 + round*7%30 {
			told = c.line(t)
		}
		if rest := c.kill(t); len(rest) > 0 {
			told = rest[len(rest)-1]
		}
		n, err := strconv.ParseUint(told, 10, 64)
		if err != nil { // every line must be a complete number
			t.Fatal(err)
		}
		s := openTest(t, dir)
		l := openLogTest(t, dir)
		writes, err := l.GetUint64([]byte("votes"))
		must(t, err)
		if writes != n+1 && writes != n+2 {
			t.Fatalf("round %d: the log has %d writes, but the child reported %d", round, writes, n+1)
		}
		last, err := l.LastIndex()
		must(t, err)
		first, err := l.FirstIndex()
		must(t, err)
		compareKilled(t, l, writes, first, last)
		must(t, l.Close())
		must(t, s.Close())
		if left, err := os.ReadDir(Dir(dir).Incoming()); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	}
}

// compareKilled checks every entry. The write after the last vote may be partly done, because it deletes entries before it stores new ones.
func compareKilled(t *testing.T, l *LogStore, writes, first, last uint64) {
	t.Helper()
	rewriting := writes%killedRewrite == 0 && writes > killedEntries
	if last != writes && last != writes+1 && (!rewriting || last != writes-3) {
		t.Fatalf("the last entry is %d after %d writes", last, writes)
	}
	oldest := writes - killedEntries
	if l.Kind() == LogWAL { // a deletion at the front becomes durable only with the next write
		oldest--
	}
	if writes > killedEntries+1 && (first < oldest || first > writes-killedEntries+1) {
		t.Fatalf("the first entry is %d after %d writes", first, writes)
	}
	for i := first; i <= last; i++ {
		var got raft.Log
		must(t, l.GetLog(i, &got))
		if done, begun := killedTerm(i, writes), killedTerm(i, writes+1); !sameEntry(&got, killedLog(i, done)) && !sameEntry(&got, killedLog(i, begun)) {
			t.Fatalf("entry %d is of term %d, want %d or %d", i, got.Term, done, begun)
		}
	}
}
