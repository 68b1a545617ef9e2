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

// Commit writes a checkpoint and its log position to the state file atomically and durably. Its memory is bounded by
// Options.TransactionBytes, however many large values the checkpoint moves or deletes; see garbage.
//
// If Commit returns ErrNoSpace, the state was not changed and the call can be retried. After any other write error, the state of the disk
// is unknown: every later commit returns the same error, and the process must exit.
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

// write runs the checkpoint's transaction under the watchdog. It returns the trims that remain for later commits.
func (s *Store) write(db *bbolt.DB, cp *task.Checkpoint, p Position) (left trims, err error) {
	watched := s.options.Watchdog.Watch("commit checkpoint")
	defer s.boltLogger.stopOnError(watched.Stop)()
	err = watched.Compute(func() error {
		return guard(func() (err error) {
			left, err = s.transact(db, cp, p, watched.Progress)
			return err
		})
	})
	return left, err
}

// transact runs the checkpoint's transactions. It calls progress periodically to show the watchdog that the disk has not hung.
func (s *Store) transact(db *bbolt.DB, cp *task.Checkpoint, p Position, progress func()) (left trims, err error) {
	w := s.newWriter(progress)
	err = w.run(db, func() (err error) {
		if err := w.sweep(); err != nil {
			return err
		}
		if err := w.checkpoint(cp); err != nil {
			return err
		}
		if left, err = w.trim(s.trims.with(cp.Trims), cp.Trims); err != nil {
			return err
		}
		if err := w.finish(p); err != nil {
			return err
		}
		return disk.NoSpace(w.tx.Commit())
	})
	if err == nil && len(w.discarded) > 0 || errors.Is(err, ErrNoSpace) && w.split {
		if failed := s.sweep(db, progress); failed != nil {
			return left, failed
		}
	}
	return left, err
}

// sweep deletes the file's garbage. If the disk is too full for that, it leaves the garbage to the next commit.
func (s *Store) sweep(db *bbolt.DB, progress func()) error {
	s.scratch.reset()
	w := s.newWriter(progress)
	if err := w.run(db, w.sweep); !errors.Is(err, ErrNoSpace) {
		return err
	}
	return nil
}

// scratch holds buffers that are reused between commits.
type scratch struct {
	arena     arena
	live      liveTasks
	tasks     []chunkTask
	locations []location
}

// scratchTasks is the number of tasks, at 128 bytes each, above which the buffers are freed instead of reused.
const scratchTasks = 128 << 10

// reset empties the buffers and clears their references to the checkpoint and the transaction.
func (s *scratch) reset() {
	s.arena.reset()
	s.live.reset()
	if max(cap(s.live.values), cap(s.tasks), cap(s.locations)) > scratchTasks {
		*s = scratch{arena: s.arena}
		return
	}
	clear(s.tasks[:cap(s.tasks)])
	s.tasks, s.locations = s.tasks[:0], s.locations[:0]
}

// writer writes a checkpoint, usually in one transaction.
type writer struct {
	*scratch
	logger  *slog.Logger
	changed *changedKeys // collects changed keys for a running vacuum; may be nil
	// progress restarts the watchdog's timer, because a checkpoint of millions of tasks takes longer than the timeout. It is nil if the
	// write is not watched, as in moveImage.
	progress func()

	tx                         *bbolt.Tx
	cost                       txCost
	tables                     []*table
	task, payload              *table
	history, historyID         *table
	historyMark, historyDelete *table

	lastTask    task.ID // largest ID in the task bucket before this checkpoint
	hasPayloads bool    // whether the payload bucket had any keys before this transaction

	historyAdded int // chunks and tombstones that this checkpoint has written

	copies map[task.ID]taskValue // payloads of the tasks with a PayloadFrom

	staged    garbage // new keys, which are garbage until the position is written
	split     bool    // some of them are in an earlier transaction
	discarded garbage // keys to delete after the position is written
}

// appendFill is the fill factor at which bbolt splits pages in buckets whose keys mostly ascend. It is high because few keys are later
// inserted into those pages.
const appendFill = 0.95

func (s *Store) newWriter(progress func()) *writer {
	return &writer{
		scratch: &s.scratch, logger: s.options.Logger, changed: s.changed, progress: progress,
		cost: txCost{limit: s.options.transactionBytes()},
	}
}

// run calls write in an open transaction, which write must commit for its changes to take effect.
func (w *writer) run(db *bbolt.DB, write func() error) error {
	// Release bbolt's write lock after an error or panic. Rollback does nothing after Commit, even if Commit failed.
	defer func() {
		if w.tx != nil {
			_ = w.tx.Rollback()
		}
	}()
	if err := w.begin(db); err != nil {
		return err
	}
	return write()
}

// begin starts a transaction and opens its tables.
func (w *writer) begin(db *bbolt.DB) (err error) {
	if w.tx, err = db.Begin(true); err != nil {
		return err
	}
	w.tables = nil
	w.cost.reset()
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
			return err
		}
		t.FillPercent = open.fill
		*open.table = t
	}
	if k, _ := w.task.Cursor().Last(); len(k) == 8 {
		w.lastTask = taskID(k)
	}
	k, _ := w.payload.Cursor().First()
	w.hasPayloads = k != nil
	w.live.read(w.task.Cursor(), w.live.changes, w.lastTask)
	return nil
}

// table opens a bucket for writing. It creates the bucket of a kind after lastBaseKind on first use.
func (w *writer) table(name string) (*table, error) {
	if i := slices.IndexFunc(w.tables, func(t *table) bool { return t.name == name }); i >= 0 {
		return w.tables[i], nil
	}
	if w.tx.Bucket([]byte(name)) == nil && slices.Contains(dataBuckets(), name) {
		if err := createBucket(w.tx, &w.arena, name); err != nil {
			return nil, err
		}
	}
	t, err := newTable(w.tx, name)
	if err != nil {
		return nil, err
	}
	if t.changed = w.changed; hasLargeValues(name) {
		t.cost = &w.cost
	}
	w.tables = append(w.tables, t)
	return t, nil
}

// finish writes the position, which makes the staged keys part of the state and the discarded keys garbage.
func (w *writer) finish(p Position) error {
	if w.split || len(w.discarded) > 0 {
		if err := putGarbage(w.tx, &w.arena, w.discarded); err != nil {
			return err
		}
	}
	if err := w.putDigests(); err != nil {
		return err
	}
	return putPosition(w.tx.Bucket([]byte(bucketMeta)), &w.arena, p)
}

// putDigests writes the digests of the changed buckets.
func (w *writer) putDigests() error {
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
	return nil
}

// checkpoint writes everything in cp except its trims. It first stages the large values under new keys. These include the history, which
// copies payloads from live tasks that writeTasks then deletes.
func (w *writer) checkpoint(cp *task.Checkpoint) error {
	w.live.read(w.task.Cursor(), cp.Tasks, w.lastTask)
	if err := w.stageHistory(cp.History); err != nil {
		return err
	}
	if err := w.stagePayloads(cp.Tasks); err != nil {
		return err
	}
	records, err := w.stageRecords(cp.Records)
	if err != nil {
		return err
	}
	if err := w.writeRecords(records); err != nil {
		return err
	}
	if err := w.writeIndex(w.locations); err != nil {
		return err
	}
	if err := w.writeDeleted(cp.Deleted); err != nil {
		return err
	}
	return w.writeTasks(cp.Tasks)
}

// stagePayloads stages the payloads that go in the payload bucket, for the tasks that are not on disk yet.
func (w *writer) stagePayloads(changes []task.TaskChange) error {
	for i := range changes {
		var err error
		c := &changes[i]
		switch {
		case c.PayloadFrom != 0:
			err = w.stageCopy(c)
		case len(c.Payload) > inlinePayload && w.live.at(i) == nil:
			key := taskKey(c.ID)
			err = w.stage(w.payload, key[:], frame(&w.arena, key[:], c.Payload))
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", c.ID, err)
		}
	}
	return nil
}

// stageCopy reads the payload that a new task takes from another, before writeTasks changes that task. It stages a large payload.
func (w *writer) stageCopy(c *task.TaskChange) error {
	payload, crc, err := w.copiedPayload(c.ID, c.PayloadFrom)
	if err != nil {
		return err
	}
	if w.copies == nil {
		w.copies = map[task.ID]taskValue{}
	}
	v := taskValue{payloadLen: len(payload), payloadCRC: crc, outside: len(payload) > inlinePayload}
	if !v.outside {
		v.payload = bytes.Clone(payload) // the transaction may end before writeTasks
	}
	if w.copies[c.ID] = v; !v.outside {
		return nil
	}
	key := taskKey(c.ID)
	return w.stage(w.payload, key[:], frame(&w.arena, key[:], payload))
}

// copiedPayload returns the payload of the live task from, and its checksum as a payload of the task id. If the stored checksum is wrong,
// so is the returned one: damage neither fails the commit nor passes as valid data.
func (w *writer) copiedPayload(id, from task.ID) (payload []byte, crc uint32, err error) {
	key, source := taskKey(id), taskKey(from)
	payload, crc, err = w.storedPayload(from, source[:])
	return payload, crc ^ checksum(source[:], payload) ^ checksum(key[:], payload), err
}

// stageRecords stages the new journal values and parent outcomes, and returns the other records.
func (w *writer) stageRecords(records []task.Record) (rest []task.Record, err error) {
	large := func(r task.Record) bool {
		return r.Value != nil && (r.Kind == task.KindJournalValue || r.Kind == task.KindParent)
	}
	if !slices.ContainsFunc(records, large) {
		return records, nil
	}
	for i, r := range records {
		if w.step(i); !large(r) {
			rest = append(rest, r)
			continue
		}
		t, err := w.table(bucketOf(r.Kind))
		if err != nil {
			return nil, err
		}
		if key := recordKey(r.Kind, r.Key); t.get(key) != nil {
			rest = append(rest, r)
		} else if err := w.stage(t, key, frame(&w.arena, key, r.Value)); err != nil {
			return nil, fmt.Errorf("record of kind %d, key %x: %w", r.Kind, r.Key, err)
		}
	}
	return rest, nil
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
			err = w.discard(t, key, old)
		} else {
			err = t.put(key, old, frame(&w.arena, key, r.Value))
		}
		if err != nil {
			return fmt.Errorf("record of kind %d, key %x: %w", kind, r.Key, err)
		}
	}
	return nil
}

// recordKey prefixes the state machine's key with its kind. The state machine allows an empty key, but bbolt does not.
func recordKey(k task.Kind, key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), byte(k)), key...)
}

func taskID(key []byte) task.ID { return task.ID(binary.BigEndian.Uint64(key)) }

// progressEvery is the number of records between calls of writer.progress.
const progressEvery = 1024

// step reports progress periodically. It is called before the i-th record of a loop. It deliberately does not yield the processor: a slower
// checkpoint would fall behind, and all writes would then have to wait for it.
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
		case c.PayloadFrom != 0:
			err = w.task.put(key[:], w.live.at(i), encodeTaskValue(&w.arena, key[:], c.Record, w.copies[c.ID]))
		default:
			err = w.putTask(c, key[:], w.live.at(i))
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", c.ID, err)
		}
	}
	return nil
}

// putTask writes a task with its payload, unless stagePayloads has written that.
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
	var err error
	switch {
	case !v.outside:
		err = w.discard(w.payload, key, w.oldPayload(c.ID, key))
	case old != nil:
		err = w.payload.put(key, w.oldPayload(c.ID, key), frame(&w.arena, key, c.Payload))
	}
	if err != nil {
		return err
	}
	if v.outside {
		v.payload = nil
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
	if err := w.discard(w.payload, key, w.oldPayload(id, key)); err != nil {
		return err
	}
	return w.task.remove(key, old)
}

// oldPayload returns the value of a task in the payload bucket, or nil. It skips the lookup if the task cannot have one.
func (w *writer) oldPayload(id task.ID, key []byte) []byte {
	if !w.hasPayloads || id > w.lastTask {
		return nil
	}
	return w.payload.get(key)
}

// decodeStoredTask decodes the value of a live task that must exist. It returns ErrCorrupt if b is nil.
func decodeStoredTask(key, b []byte) (taskValue, error) {
	if b == nil {
		return taskValue{}, corrupt(bucketTask, key, "the task is missing, but its stored payload is needed")
	}
	return decodeTaskValue(key, b)
}

// storedPayload returns the payload of a live task and its stored checksum, without verifying the payload.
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

// liveTasks holds the stored values of the tasks that a checkpoint changes, read in one cursor pass before any task is written. Separate
// lookups for each task's payload and digest would take a quarter of the commit time.
type liveTasks struct {
	changes []task.TaskChange
	values  [][]byte // parallel to a prefix of changes; nil or absent if the task is not on disk
	next    int      // index at which find expects the next task
}

// maxSteps is the number of keys to skip with a cursor before a seek becomes cheaper.
const maxSteps = 16

// read loads the stored values for changes, which must be sorted by ID. It stops after last, the largest ID on disk.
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

// at returns the stored value for the i-th change, or nil if the task is not on disk.
func (l *liveTasks) at(i int) []byte {
	if i >= len(l.values) {
		return nil
	}
	return l.values[i]
}

// find returns the stored value of a changed task, or nil. It first tries the position after the previous match, because tasks finish
// roughly in ID order.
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

// reset drops the values, which are valid only during their transaction.
func (l *liveTasks) reset() {
	clear(l.values)
	l.changes, l.values = nil, l.values[:0]
}
