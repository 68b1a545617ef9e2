package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestPowerLoss repeatedly cuts the power while entries are appended and deleted at both ends. After each recovery, all acknowledged
// entries must be present, and entries deleted from the back must be absent.
func TestPowerLoss(t *testing.T) {
	suite.System(t)
	disk := disktest.New(t, 64<<20)
	rounds := 100
	if !suite.Long() {
		rounds = 5
	}
	path := filepath.Join(disk.Dir, "log")
	l, err := create(path, 256<<10, 64<<10)
	must(t, err)
	w := &witness{steps: make(chan struct{}, 1)}
	for round := range rounds {
		done := make(chan struct{})
		go func() {
			defer close(done)
			w.writeUntilItFails(l)
		}()
		for range 1 + rand.IntN(60) {
			select {
			case <-w.steps:
			case <-done:
				t.Fatalf("round %d: the log failed before the power was cut: %v", round, w.err)
			}
		}
		w.cut.Store(true)
		disk.CutPower(t)
		<-done
		w.cut.Store(false)
		_ = l.closeFiles()
		disk.Remount(t)
		if l, err = Open(path); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		l.targetSize, l.growStep = 256<<10, 64<<10
		w.compare(t, l)
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	if w.last < uint64(rounds) {
		t.Errorf("only %d entries were written", w.last)
	}
	must(t, l.Close())
}

// witness records what a log has acknowledged, and which change was in progress when it failed.
type witness struct {
	first, last uint64 // acknowledged entries; earlier ones may or may not be present
	doubtful    uint64 // lowest index that the failed change may have affected
	until       uint64 // highest index that the failed change may have written

	err   error         // the error that stopped the writer
	steps chan struct{} // signals acknowledged changes; some signals are dropped

	// cut is set just before the power is cut. Later acknowledgements are ignored, because ext4 can report success for an fsync that raced
	// with its shutdown.
	cut atomic.Bool
}

// writeUntilItFails appends entries, and sometimes deletes entries at either end.
func (w *witness) writeUntilItFails(l *Log) {
	for {
		next := w.last + 1
		w.doubtful, w.until = next, next+2
		var err error
		last := w.last + 3
		if rand.IntN(10) == 0 && w.last > w.first+5 {
			w.doubtful, last = w.last-3, w.last-4
			err = l.DeleteBack(w.doubtful)
		} else {
			err = l.Append(next, 3, func(i int, b []byte) []byte { return append(b, text(next+uint64(i), byte(next+uint64(i)))...) })
		}
		if err != nil || w.cut.Load() {
			w.err = err
			return
		}
		select {
		case w.steps <- struct{}{}:
		default:
		}
		if w.last = last; w.last > 60 {
			w.first = max(w.first, w.last-49)
			if err := l.DeleteFront(w.last - 50); err != nil {
				w.err = err
				return
			}
		}
	}
}

func (w *witness) compare(t *testing.T, l *Log) {
	t.Helper()
	first, last := l.First(), l.Last()
	if last != w.last && last != w.doubtful-1 && last != w.until || first > max(w.first, 1) {
		t.Errorf("there are entries %d to %d, acknowledged were %d to %d, in doubt those from %d to %d", first, last, w.first, w.last, w.doubtful, w.until)
	}
	for i := first; i <= last && i > 0; i++ {
		if got, err := l.Read(i); err != nil || !bytes.Equal(got, text(i, byte(i))) {
			t.Error(errors.Join(err, errors.New("an entry differs from what was written")))
			return
		}
	}
	w.last = last
}

// TestPowerLossAtAnyStep cuts the power before a random disk operation of a change or of background maintenance. The log must hold its
// contents from either before or after the change.
func TestPowerLossAtAnyStep(t *testing.T) {
	suite.System(t)
	disk := disktest.New(t, 32<<20)
	path := filepath.Join(disk.Dir, "log")
	rapid.Check(t, func(r *rapid.T) {
		must(t, os.RemoveAll(path))
		l, err := create(path, 32<<10, 8<<10)
		must(t, err)
		defer func() { _ = l.closeFiles() }() // rapid may end the attempt at any draw
		var steps atomic.Int64
		steps.Store(rapid.Int64Range(1, 100).Draw(r, "steps"))
		step := func(string) {
			if steps.Add(-1) == 0 {
				disk.CutPower(t)
			}
		}
		l.ops.before, l.backgroundOps.before = step, step
		before, m := model{}, model{}
		for err = nil; err == nil && steps.Load() > 0; {
			before = model{m.first, slices.Clone(m.versions)}
			err = m.change(r, l)
		}
		if err != nil && steps.Load() > 0 {
			r.Fatal(err)
		}
		_ = l.closeFiles()
		disk.Remount(t)
		opened, err := Open(path)
		if err != nil {
			r.Fatal(err)
		}
		old, changed := before.compareEnd(opened), m.compareEnd(opened)
		must(t, opened.Close())
		if old != nil && changed != nil {
			r.Fatal(errors.Join(old, changed))
		}
	})
}

// compareEnd is like compare, but allows entries that were deleted from the front to have reappeared.
func (m *model) compareEnd(l *Log) error {
	if first := l.First(); len(m.versions) > 0 && first > 0 && first < m.first && l.Last() >= m.first {
		if err := l.DeleteFront(m.first - 1); err != nil {
			return err
		}
	}
	return m.compare(l)
}
