package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

const (
	largeValue = 100 << 10
	largeTasks = 64
	// smallTransaction is full after a few large values.
	smallTransaction = 8 * largeValue
)

// largeDriver returns a driver whose store has small transactions, and the IDs of large tasks whose payloads are only on disk.
func largeDriver(t *testing.T) (*driver, []task.ID) {
	t.Helper()
	d := &driver{t: t, m: task.NewMachine(), s: openTest(t, t.TempDir())}
	d.s.options.TransactionBytes = smallTransaction
	d.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	ids := d.enqueueLarge("q", largeTasks)
	d.checkpoint(0)
	return d, ids
}

func largeOf(n int) []byte { return bytes.Repeat([]byte{byte(n)}, largeValue) }

func (d *driver) enqueueLarge(queue string, n int) (ids []task.ID) {
	for i := range n {
		ids = append(ids, d.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: queue, Payload: largeOf(i)}}}).Items[0].ID)
	}
	return ids
}

// writeLargeSteps gives a new task a journal of large values, and returns the task.
func (d *driver) writeLargeSteps(n int) task.ID {
	d.enqueueLarge("steps", 1)
	session := d.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "steps", Weight: 1}}}).Items[0].ID
	l := d.apply(&task.Lease{Session: uint64(session), Max: 1}).Leased[0]
	for i := range n {
		w := task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntryStep, Name: fmt.Sprint("step", i), Value: largeOf(i)}
		if code := d.apply(&task.WriteJournal{Writes: []task.JournalWrite{w}}).Items[0].Code; code != task.OK {
			d.t.Fatalf("write a step: got %v, want %v", code, task.OK)
		}
	}
	return l.ID
}

// checkpointInSteps is checkpoint with a call of between after each transaction, among other times.
func (d *driver) checkpointInSteps(between func(db *bbolt.DB)) {
	d.t.Helper()
	d.m.Freeze()
	for !d.m.Capture(100) {
	}
	h, err := d.s.use()
	must(d.t, err)
	defer h.release()
	d.s.trims, err = d.s.transact(h.db, d.m.Frozen(), Position{Index: d.index, Term: 1}, func() { between(h.db) })
	must(d.t, err)
	between(h.db)
	d.s.scratch.reset()
	d.m.Committed(0)
}

func everyOther(ids []task.ID) (some []task.ID) {
	for pair := range slices.Chunk(ids, 2) {
		some = append(some, pair[0])
	}
	return some
}

// TestTransactionsAreBounded checks the pages that bbolt allocates per transaction, for changes that are small in memory and large on disk.
func TestTransactionsAreBounded(t *testing.T) {
	for name, change := range map[string]func(d *driver, ids []task.ID){
		"cancel all":         func(d *driver, ids []task.ID) { d.apply(&task.Cancel{IDs: ids}) },
		"delete every other": func(d *driver, ids []task.ID) { d.apply(&task.Delete{IDs: everyOther(ids)}) },
		"enqueue":            func(d *driver, _ []task.ID) { d.enqueueLarge("q", largeTasks) },
		"write steps":        func(d *driver, _ []task.ID) { d.writeLargeSteps(largeTasks) },
		"delete every other journal": func(d *driver, _ []task.ID) {
			var ids []task.ID
			for range largeTasks {
				ids = append(ids, d.writeLargeSteps(1))
			}
			d.checkpoint(0)
			d.apply(&task.Cancel{IDs: everyOther(ids)})
		},
		"append to many histories": func(d *driver, _ []task.ID) {
			var small []task.ID
			for i := range largeTasks {
				queue := fmt.Sprint("q", i)
				d.apply(&task.Cancel{IDs: d.enqueueLarge(queue, 1)})
				small = append(small, d.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: queue}}}).Items[0].ID)
			}
			d.checkpoint(0)
			d.apply(&task.Cancel{IDs: small})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, ids := largeDriver(t)
			change(d, ids)
			allocated := func() int64 { return new(d.s.Stats().TxStats).GetPageAlloc() }
			before, largest := allocated(), int64(0)
			d.checkpointInSteps(func(*bbolt.DB) { before, largest = allocated(), max(largest, allocated()-before) })
			if limit := int64(5 * smallTransaction / 2); largest == 0 || largest > limit {
				t.Errorf("the largest transaction allocated %d bytes of pages, want at most %d", largest, limit)
			}
		})
	}
}

// TestInterruptedCheckpointIsAtomic copies the state file after each transaction of a checkpoint, as a crash or a snapshot would. Each copy
// must hold exactly the old or the new state.
func TestInterruptedCheckpointIsAtomic(t *testing.T) {
	t.Parallel()
	d, ids := largeDriver(t)
	stepper := d.writeLargeSteps(3)
	d.checkpoint(0)
	old := d.index
	hashes, contents := map[uint64]uint64{old: d.m.Hash()}, map[uint64]string{old: digestsOf(t, d.s)}
	d.apply(&task.Cancel{IDs: append(everyOther(ids[:20]), stepper)})
	d.enqueueLarge("q", 4)
	d.writeLargeSteps(4)
	var copies []Dir
	last := -1
	d.checkpointInSteps(func(db *bbolt.DB) {
		must(t, db.View(func(tx *bbolt.Tx) error {
			if tx.ID() == last {
				return nil
			}
			last, copies = tx.ID(), append(copies, Dir(t.TempDir()))
			return tx.CopyFile(copies[len(copies)-1].State(), 0o600)
		}))
	})
	hashes[d.index], contents[d.index] = d.m.Hash(), digestsOf(t, d.s)

	interrupted := map[uint64]int{}
	for i, dir := range copies {
		report, err := CheckImage(t.Context(), dir.State(), CheckOptions{})
		must(t, err)
		at := report.Position.Index
		if !report.Sound() || report.Hash != hashes[at] {
			t.Fatalf("copy %d at entry %d: got hash %x and findings %v, want %x and none", i, at, report.Hash, report.Findings, hashes[at])
		}
		if formatOf(t, dir) == formatGarbage {
			if interrupted[at]++; interrupted[at] == 1 {
				checkRepairLosesNothing(t, dir)
			}
		}
		s, err := Open(testOptions(string(dir)))
		must(t, err)
		got := digestsOf(t, s)
		must(t, s.Close())
		if format := formatOf(t, dir); got != contents[at] || format != formatVersion {
			t.Errorf("copy %d after opening: got format %d and %s, want %d and %s", i, format, got, formatVersion, contents[at])
		}
	}
	if interrupted[old] == 0 || interrupted[d.index] == 0 {
		t.Errorf("got copies with garbage at the entries %v, want some at both %d and %d", interrupted, old, d.index)
	}
}

// digestsOf describes the contents of all buckets.
func digestsOf(t *testing.T, s *Store) (text string) {
	t.Helper()
	v, err := s.View()
	must(t, err)
	defer v.Close()
	for _, name := range dataBuckets() {
		if d, err := readDigest(v.tx, name); err == nil && d.count > 0 {
			text += fmt.Sprintln(name, d)
		}
	}
	return text
}

func formatOf(t *testing.T, dir Dir) (format byte) {
	t.Helper()
	db, err := bbolt.Open(dir.State(), 0o600, &bbolt.Options{ReadOnly: true})
	must(t, err)
	defer db.Close()
	must(t, db.View(func(tx *bbolt.Tx) error {
		format = tx.Bucket([]byte(bucketMeta)).Get(keyFormat)[crcSize]
		return nil
	}))
	return format
}

func checkRepairLosesNothing(t *testing.T, from Dir) {
	t.Helper()
	file, err := os.ReadFile(from.State())
	must(t, err)
	dir := Dir(t.TempDir())
	must(t, dir.create())
	must(t, os.WriteFile(dir.State(), file, 0o600))
	report, err := Repair(t.Context(), testOptions(string(dir)))
	must(t, err)
	if report.Records > 0 || len(report.Tasks) > 0 {
		t.Errorf("a repair quarantined %d records and the tasks %v, want none", report.Records, report.Tasks)
	}
}

// TestVacuumCopiesChangesInBoundedTransactions finishes large tasks while a vacuum is between its copy and its final step.
func TestVacuumCopiesChangesInBoundedTransactions(t *testing.T) {
	t.Parallel()
	d, ids := largeDriver(t)
	v := &vacuum{store: d.s, path: Dir(t.TempDir()).State(), pace: newPace(VacuumOptions{BytesPerSecond: 1 << 40}, 1)}
	must(t, v.begin())
	defer v.end()
	must(t, v.copy(t.Context()))
	d.apply(&task.Cancel{IDs: ids})
	d.checkpoint(0)
	want := digestsOf(t, d.s)
	h, _, _, err := d.s.openFile(v.path)
	must(t, err)
	transactions := func() (id int) {
		must(t, h.db.View(func(tx *bbolt.Tx) error { id = tx.ID(); return nil }))
		return id
	}
	before := transactions()
	must(t, v.catchUp(t.Context(), h.db))
	if got, least := transactions()-before, largeTasks*largeValue/smallTransaction; got < least {
		t.Errorf("the changes were copied in %d transactions, want at least %d", got, least)
	}
	h.retire()
	must(t, v.swap(t.Context()))
	v.from.retire()
	if got := digestsOf(t, d.s); got != want {
		t.Errorf("got %s after the vacuum, want %s", got, want)
	}
}

func TestGarbageRoundTrip(t *testing.T) {
	r, buckets := rand.New(rand.NewPCG(1, 2)), dataBuckets()
	for range 200 {
		var g garbage
		for range r.IntN(5) {
			g = append(g, bucketKey{buckets[r.IntN(len(buckets))], string(bytes.Repeat([]byte{byte(r.Uint32())}, 1+r.IntN(200)))})
		}
		b := g.encode()
		if got, err := decodeGarbage(b); err != nil || !slices.Equal(got, g) {
			t.Fatalf("got %q and error %v, want %q", got, err, g)
		}
		if _, err := decodeGarbage(b[:max(len(b)-1, 0)]); err == nil && len(g) > 0 {
			t.Fatalf("the truncated list %q was accepted", g)
		}
	}
}
