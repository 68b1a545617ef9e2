package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// Commit brings the file to the checkpoint's state and position, in one fsynced transaction.
//
// ErrNoSpace: nothing was changed, and the same commit may be repeated. After any other error the state of the disk is
// unknown: every later commit returns the same error, and the process must exit.
func (s *Store) Commit(cp *task.Checkpoint, p Position) error {
	s.commit.Lock()
	defer s.commit.Unlock()
	if s.failed != nil {
		return s.failed
	}
	h, err := s.use()
	if err != nil {
		return err
	}
	defer h.release()
	if old := s.Position(); p.Index < old.Index {
		return fmt.Errorf("commit: index %d is before the state file's %d", p.Index, old.Index)
	}
	start := s.options.Now()
	trims, err := s.write(h.db, cp, p)
	s.scratch.reset()
	if err != nil {
		err = fmt.Errorf("commit checkpoint at index %d: %w", p.Index, err)
		if !errors.Is(err, ErrNoSpace) {
			s.failed = err
		}
		return err
	}
	s.trims = trims
	s.mu.Lock()
	s.position = p
	s.mu.Unlock()
	s.metrics.committed(s.options.Now().Sub(start), cp)
	return nil
}

// write runs the transaction. It returns the trims that are left to do once it is committed.
func (s *Store) write(db *bbolt.DB, cp *task.Checkpoint, p Position) (left trims, err error) {
	watched := s.options.Watchdog.Watch("commit checkpoint")
	defer s.ear.during(watched.Stop)()
	err = watched.Compute(func() error {
		return guard(func() (err error) {
			left, err = s.transact(db, cp, p, watched.Progress)
			return err
		})
	})
	return left, err
}

// transact is write without the watchdog, whom progress tells that the disk doesn't hang.
func (s *Store) transact(db *bbolt.DB, cp *task.Checkpoint, p Position, progress func()) (left trims, err error) {
	tx, err := db.Begin(true)
	if err != nil {
		return left, err
	}
	// After a commit, whatever its outcome, this does nothing; after an error or panic it gives bbolt's lock back.
	defer func() { _ = tx.Rollback() }()
	w, err := newWriter(tx, &s.scratch, s.options.Logger, s.touched)
	if err != nil {
		return left, err
	}
	w.progress = progress
	if err := w.checkpoint(cp); err != nil {
		return left, err
	}
	if left, err = w.trim(s.trims.with(cp.Trims), cp.Trims); err != nil {
		return left, err
	}
	if err := w.finish(p); err != nil {
		return left, err
	}
	return left, disk.NoSpace(tx.Commit())
}

// scratch is memory that one commit leaves to the next.
type scratch struct {
	arena  arena
	live   liveTasks
	tasks  []chunkTask
	places []place
}

// scratchTasks is for how many tasks memory is kept: 128 bytes each.
const scratchTasks = 128 << 10

// reset gives the memory back, and lets go of what it points to.
func (s *scratch) reset() {
	s.arena.reset()
	s.live.reset()
	if max(cap(s.live.values), cap(s.tasks), cap(s.places)) > scratchTasks {
		*s = scratch{arena: s.arena}
		return
	}
	clear(s.tasks[:cap(s.tasks)])
	s.tasks, s.places = s.tasks[:0], s.places[:0]
}

// writer is one transaction that writes a checkpoint.
type writer struct {
	*scratch
	logger  *slog.Logger
	touched *touched // of the vacuum that runs; nil: none does
	// progress tells the watchdog that the disk doesn't hang: a checkpoint of millions of tasks takes longer than it waits.
	// nil: nobody waits, as where a restored state gets its place in the log.
	progress func()

	tx                         *bbolt.Tx
	tables                     []*table
	task, payload              *table
	history, historyID         *table
	historyMark, historyDelete *table

	lastTask    task.ID // the largest ID of the bucket task before this transaction
	hasPayloads bool    // there was something in the bucket payload before it

	historyAdded int // chunks and tombstones that this transaction has written
}

// appendFill is how full bbolt leaves the pages of buckets whose keys mostly ascend, which it splits when they overflow.
const appendFill = 0.95

func newWriter(tx *bbolt.Tx, memory *scratch, logger *slog.Logger, changes *touched) (*writer, error) {
	w := &writer{scratch: memory, logger: logger, tx: tx, touched: changes}
	for _, open := range []struct {
		table **table
		name  string
		fill  float64
	}{
		{&w.task, bucketTask, appendFill},
		{&w.payload, bucketPayload, appendFill},
		{&w.history, bucketHistory, appendFill},
		{&w.historyID, bucketHistoryID, appendFill},
		{&w.historyMark, bucketHistoryMark, bbolt.DefaultFillPercent},
		{&w.historyDelete, bucketHistoryDeleted, bbolt.DefaultFillPercent},
	} {
		t, err := w.table(open.name)
		if err != nil {
			return nil, err
		}
		t.FillPercent = open.fill
		*open.table = t
	}
	if k, _ := w.task.Cursor().Last(); len(k) == 8 {
		w.lastTask = taskID(k)
	}
	k, _ := w.payload.Cursor().First()
	w.hasPayloads = k != nil
	return w, nil
}

// table opens a bucket for writing. That of a later kind is made when it is first needed.
func (w *writer) table(name string) (*table, error) {
	if w.tx.Bucket([]byte(name)) == nil && slices.Contains(dataBuckets(), name) {
		if err := createBucket(w.tx, &w.arena, name); err != nil {
			return nil, err
		}
	}
	t, err := newTable(w.tx, name)
	if err == nil {
		t.touched = w.touched
		w.tables = append(w.tables, t)
	}
	return t, err
}

// finish writes the position, and the digests of what has changed.
func (w *writer) finish(p Position) error {
	meta := w.tx.Bucket([]byte(bucketMeta))
	for _, t := range w.tables {
		if t.digest == t.before {
			continue
		}
		key := digestKey(t.name)
		if err := meta.Put(key, encodeDigest(&w.arena, key, t.digest)); err != nil {
			return err
		}
	}
	return putPosition(meta, &w.arena, p)
}

// checkpoint writes all but the trims. The history comes before the tasks: it takes payloads from live tasks that are
// deleted then.
func (w *writer) checkpoint(cp *task.Checkpoint) error {
	if err := w.writeRecords(cp.Records); err != nil {
		return err
	}
	w.live.read(w.task.Cursor(), cp.Tasks, w.lastTask)
	if err := w.writeHistory(cp.History); err != nil {
		return err
	}
	if err := w.writeDeleted(cp.Deleted); err != nil {
		return err
	}
	return w.writeTasks(cp.Tasks)
}

func (w *writer) writeRecords(records []task.Record) error {
	var t *table
	var kind task.Kind
	for i, r := range records {
		w.step(i)
		var err error
		if t == nil || kind != r.Kind {
			kind = r.Kind
			if t, err = w.table(bucketOf(kind)); err != nil {
				return err
			}
		}
		key := recordKey(r.Kind, r.Key)
		old := t.get(key)
		if r.Value == nil {
			err = t.remove(key, old)
		} else {
			err = t.put(key, old, frame(&w.arena, key, r.Value))
		}
		if err != nil {
			return fmt.Errorf("record of kind %d, key %x: %w", kind, r.Key, err)
		}
	}
	return nil
}

// recordKey puts the kind before the machine's key, which may be empty where bbolt's may not.
func recordKey(k task.Kind, key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), byte(k)), key...)
}

func taskID(key []byte) task.ID { return task.ID(binary.BigEndian.Uint64(key)) }

// progressEvery is how many records are written between two signs of progress.
const progressEvery = 1024

// step comes before the i-th record of many. It leaves others the processor no more often than they get it anyway: the checkpoint would fall
// behind, and then everybody waits for it.
func (w *writer) step(i int) {
	if i%progressEvery == 0 && w.progress != nil {
		w.progress()
	}
}

func (w *writer) writeTasks(changes []task.TaskChange) error {
	for i := range changes {
		w.step(i)
		c := &changes[i]
		key := taskKey(c.ID)
		var err error
		switch {
		case c.Record == nil:
			err = w.deleteTask(c.ID, key[:], w.live.at(i))
		case c.KeepPayload:
			err = w.updateTask(key[:], w.live.at(i), c.Record)
		default:
			err = w.putTask(c, key[:], w.live.at(i))
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", c.ID, err)
		}
	}
	return nil
}

// putTask writes a task with its payload.
func (w *writer) putTask(c *task.TaskChange, key, old []byte) error {
	if len(c.Payload) > maxPayload {
		return fmt.Errorf("payload of %d bytes", len(c.Payload))
	}
	v := taskValue{
		payload:    c.Payload,
		payloadLen: len(c.Payload),
		payloadCRC: checksum(key, c.Payload),
		outside:    len(c.Payload) > inlinePayload,
	}
	if v.outside {
		v.payload = nil
		if err := w.payload.put(key, w.oldPayload(c.ID, key), frame(&w.arena, key, c.Payload)); err != nil {
			return err
		}
	} else if err := w.payload.remove(key, w.oldPayload(c.ID, key)); err != nil {
		return err
	}
	return w.task.put(key, old, encodeTaskValue(&w.arena, key, c.Record, v))
}

// updateTask writes a task's record and keeps the payload that is on disk, with its checksum.
func (w *writer) updateTask(key, old, record []byte) error {
	v, err := decodeStoredTask(key, old)
	if err != nil {
		return err
	}
	return w.task.put(key, old, encodeTaskValue(&w.arena, key, record, v))
}

func (w *writer) deleteTask(id task.ID, key, old []byte) error {
	if err := w.payload.remove(key, w.oldPayload(id, key)); err != nil {
		return err
	}
	return w.task.remove(key, old)
}

// oldPayload is what the bucket payload has under a task's key.
func (w *writer) oldPayload(id task.ID, key []byte) []byte {
	if !w.hasPayloads || id > w.lastTask {
		return nil
	}
	return w.payload.get(key)
}

// decodeStoredTask takes a live task apart that must be there.
func decodeStoredTask(key, b []byte) (taskValue, error) {
	if b == nil {
		return taskValue{}, corrupt(bucketTask, key, "task whose payload is to be kept is missing")
	}
	return decodeTaskValue(key, b)
}

// storedPayload reads the payload of a live task with the checksum that travels with it, which it doesn't verify.
func (w *writer) storedPayload(id task.ID, key []byte) (payload []byte, crc uint32, err error) {
	v, err := decodeStoredTask(key, w.live.find(id))
	if err != nil {
		return nil, 0, err
	}
	if !v.outside {
		return v.payload, v.payloadCRC, nil
	}
	framed := w.payload.get(key)
	if len(framed) != crcSize+v.payloadLen {
		return nil, 0, corrupt(bucketPayload, key, "payload is missing or has the wrong size")
	}
	return framed[crcSize:], v.payloadCRC, nil
}

// liveTasks are the values on disk of the tasks that a checkpoint changes, read in one walk before anything is written.
// Looking each up by itself, once for its payload and once for its digest, took a quarter of a commit.
type liveTasks struct {
	changes []task.TaskChange
	values  [][]byte // of the first changes; nil: not on disk. Those behind are new
	next    int      // where the next look-up is expected
}

// maxSteps is how many keys a walk passes over before it is cheaper to look the next one up.
const maxSteps = 16

// read fills values for the changes up to the last task on disk.
func (l *liveTasks) read(c *bbolt.Cursor, changes []task.TaskChange, last task.ID) {
	l.changes, l.values, l.next = changes, slices.Grow(l.values[:0], len(changes)), 0
	var k, v []byte
	for i := range changes {
		if changes[i].ID > last {
			return
		}
		key := taskKey(changes[i].ID)
		for step := 0; k != nil && bytes.Compare(k, key[:]) < 0; step++ {
			if step == maxSteps {
				k = nil
				break
			}
			k, v = c.Next()
		}
		if k == nil {
			k, v = c.Seek(key[:])
		}
		if bytes.Equal(k, key[:]) {
			l.values = append(l.values, v)
		} else {
			l.values = append(l.values, nil)
		}
	}
}

// at is the value on disk of the i-th change; nil: none.
func (l *liveTasks) at(i int) []byte {
	if i >= len(l.values) {
		return nil
	}
	return l.values[i]
}

// find is the value on disk of a task that is among the changes. Tasks finish in about the order of their IDs.
func (l *liveTasks) find(id task.ID) []byte {
	i := l.next
	if i >= len(l.values) || l.changes[i].ID != id {
		i = sort.Search(len(l.values), func(i int) bool { return l.changes[i].ID >= id })
		if i == len(l.values) || l.changes[i].ID != id {
			return nil
		}
	}
	l.next = i + 1
	return l.values[i]
}

// reset lets go of the values, which are the transaction's.
func (l *liveTasks) reset() {
	clear(l.values)
	l.changes, l.values = nil, l.values[:0]
}
