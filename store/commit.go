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

// Commit writes a checkpoint and its log position to the state file atomically and durably. Its
// memory is bounded by Options.TransactionBytes, however many large values the checkpoint moves
// or deletes; see garbage.
//
// If Commit returns ErrNoSpace, the state was not changed and the call can be retried. After
// any other write error, the state of the disk is unknown: every later commit returns the same
// error, and the process must exit.
func (s *Store) Commit(cp *task.Checkpoint, position Position) error {
	s.commit.Lock()
	defer s.commit.Unlock()

	if s.failed != nil {
		return s.failed
	}
	file, err := s.use()
	if err != nil {
		return err
	}
	defer file.release()
	if old := s.Position(); position.Index < old.Index {
		return fmt.Errorf("commit: index %d is before the state file's %d",
			position.Index, old.Index)
	}

	start := s.options.Now()
	trims, err := s.write(file.db, cp, position)
	s.scratch.reset()
	if err != nil {
		err = fmt.Errorf("commit checkpoint at index %d: %w", position.Index, err)
		if !errors.Is(err, ErrNoSpace) {
			s.failed = err
		}
		return err
	}

	s.trims = trims
	s.mu.Lock()
	s.position = position
	s.mu.Unlock()
	s.metrics.committed(s.options.Now().Sub(start), cp)
	return nil
}

// write runs the checkpoint's transaction under the watchdog. It returns the trims that remain
// for later commits.
func (s *Store) write(
	db *bbolt.DB, cp *task.Checkpoint, position Position,
) (left trims, err error) {
	watched := s.options.Watchdog.Watch("commit checkpoint")
	stop := s.boltLogger.stopOnError(watched.Stop)
	defer stop()

	err = watched.Compute(func() error {
		return guard(func() (err error) {
			left, err = s.transact(db, cp, position, watched.Progress)
			return err
		})
	})
	return left, err
}

// transact runs the checkpoint's transactions. It calls progress periodically to show the
// watchdog that the disk has not hung.
func (s *Store) transact(
	db *bbolt.DB, cp *task.Checkpoint, position Position, progress func(),
) (left trims, err error) {
	w := s.newWriter(progress)
	err = w.run(db, func() (err error) {
		if err := w.sweep(); err != nil { // garbage that an earlier commit has left
			return err
		}
		if err := w.checkpoint(cp); err != nil {
			return err
		}
		left, err = w.trim(s.trims.with(cp.Trims), cp.Trims)
		if err != nil {
			return err
		}
		if err := w.finish(position); err != nil {
			return err
		}
		return disk.NoSpace(w.tx.Commit())
	})

	// A success can leave old keys behind as garbage, and a full disk new ones.
	hasOldKeys := err == nil && len(w.discarded) > 0
	hasNewKeys := errors.Is(err, ErrNoSpace) && w.split
	if hasOldKeys || hasNewKeys {
		if sweepErr := s.sweep(db, progress); sweepErr != nil {
			return left, sweepErr
		}
	}
	return left, err
}

// sweep deletes the file's garbage. If the disk is too full for that, it leaves the garbage to
// the next commit.
func (s *Store) sweep(db *bbolt.DB, progress func()) error {
	s.scratch.reset()
	w := s.newWriter(progress)
	err := w.run(db, w.sweep)
	if errors.Is(err, ErrNoSpace) {
		return nil
	}
	return err
}

// scratch holds buffers that are reused between commits. It is guarded by Store.commit.
type scratch struct {
	arena     arena
	live      liveTasks
	tasks     []chunkTask
	locations []location
}

// scratchTasks is the number of tasks, at 128 bytes each, above which the buffers are freed
// instead of reused.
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
	s.tasks = s.tasks[:0]
	s.locations = s.locations[:0]
}

// writer writes a checkpoint, usually in one transaction. If the new values are too large for
// one, it stages them: it writes them in earlier transactions, under keys that are listed as
// garbage.
//
// Invariant: the state changes only in the transaction that writes the position. Staging may
// commit the current transaction, so it comes before the checkpoint's other writes.
type writer struct {
	*scratch
	logger  *slog.Logger
	changed *changedKeys // collects changed keys for a running vacuum; may be nil

	// progress restarts the watchdog's timer, because a checkpoint of millions of tasks takes
	// longer than the timeout. It is nil if the write is not watched, as in moveImage.
	progress func()

	// The current transaction and its tables, set by begin.
	tx            *bbolt.Tx
	cost          txCost
	tables        []*table // all open tables, including those below
	task          *table
	payload       *table
	history       *table
	historyID     *table
	historyMark   *table
	historyDelete *table

	// These save lookups of keys that cannot exist.
	lastTask    task.ID // largest ID in the task bucket before this checkpoint
	hasPayloads bool    // whether the payload bucket had any keys before this transaction

	historyAdded int                   // chunks and tombstones that this checkpoint has written
	copies       map[task.ID]taskValue // payloads of the tasks with a PayloadFrom

	staged    garbage // new keys, which are garbage until the position is written
	split     bool    // some of them are in an earlier transaction
	discarded garbage // keys to delete after the position is written
}

// appendFill is the fill factor at which bbolt splits pages in buckets whose keys mostly
// ascend. Few keys are later inserted into those pages, so the default of 0.5 would leave them
// half empty.
const appendFill = 0.95

func (s *Store) newWriter(progress func()) *writer {
	return &writer{
		scratch:  &s.scratch,
		logger:   s.options.Logger,
		changed:  s.changed,
		progress: progress,
		cost:     txCost{limit: s.options.transactionBytes()},
	}
}

// run calls write in an open transaction, which write must commit for its changes to take effect.
func (w *writer) run(db *bbolt.DB, write func() error) error {
	// Release bbolt's write lock after an error or panic. Rollback does nothing after Commit,
	// even if Commit failed.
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
	w.tx, err = db.Begin(true /* writable */)
	if err != nil {
		return err
	}
	w.tables = nil
	w.cost.reset()

	buckets := []struct {
		field **table
		name  string
		fill  float64
	}{
		{&w.task, bucketTask, appendFill},
		{&w.payload, bucketPayload, appendFill},
		{&w.history, bucketHistory, appendFill},
		{&w.historyID, bucketHistoryID, appendFill},
		{&w.historyMark, bucketHistoryMark, bbolt.DefaultFillPercent},
		{&w.historyDelete, bucketHistoryDeleted, bbolt.DefaultFillPercent},
	}
	for _, bucket := range buckets {
		t, err := w.table(bucket.name)
		if err != nil {
			return err
		}
		t.FillPercent = bucket.fill
		*bucket.field = t
	}

	const idSize = 8
	lastKey, _ := w.task.Cursor().Last()
	if len(lastKey) == idSize {
		w.lastTask = taskID(lastKey)
	}
	firstPayload, _ := w.payload.Cursor().First()
	w.hasPayloads = firstPayload != nil

	w.live.read(w.task.Cursor(), w.live.changes, w.lastTask)
	return nil
}

// table opens a bucket for writing. It creates the bucket of a kind after lastBaseKind on first
// use.
func (w *writer) table(name string) (*table, error) {
	for _, open := range w.tables {
		if open.name == name {
			return open, nil
		}
	}

	missing := w.tx.Bucket([]byte(name)) == nil
	if missing && slices.Contains(dataBuckets(), name) {
		if err := createBucket(w.tx, &w.arena, name); err != nil {
			return nil, err
		}
	}

	t, err := newTable(w.tx, name)
	if err != nil {
		return nil, err
	}
	t.changed = w.changed
	if hasLargeValues(name) {
		t.cost = &w.cost
	}
	w.tables = append(w.tables, t)
	return t, nil
}

// finish writes the position, which makes the staged keys part of the state and the discarded
// keys garbage.
func (w *writer) finish(position Position) error {
	if w.split || len(w.discarded) > 0 {
		if err := putGarbage(w.tx, &w.arena, w.discarded); err != nil {
			return err
		}
	}
	if err := w.putDigests(); err != nil {
		return err
	}
	return putPosition(w.tx.Bucket([]byte(bucketMeta)), &w.arena, position)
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

// checkpoint writes everything in cp except its trims. It first stages the large values under
// new keys. These include the history, which copies payloads from live tasks that writeTasks
// then deletes.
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

// stagePayloads stages the payloads that go in the payload bucket, for the tasks that are not
// on disk yet.
func (w *writer) stagePayloads(changes []task.TaskChange) error {
	for i := range changes {
		change := &changes[i]

		var err error
		switch {
		case change.PayloadFrom != 0:
			err = w.stageCopy(change)
		case len(change.Payload) > inlinePayload && w.live.at(i) == nil:
			err = w.stagePayload(change.ID, change.Payload)
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", change.ID, err)
		}
	}
	return nil
}

// stagePayload stages one value of the payload bucket.
func (w *writer) stagePayload(id task.ID, payload []byte) error {
	key := taskKey(id)
	framed := frame(&w.arena, key[:], payload)
	return w.stage(w.payload, key[:], framed)
}

// stageCopy reads the payload that a new task takes from another, before writeTasks changes
// that task. It stages a large payload.
func (w *writer) stageCopy(change *task.TaskChange) error {
	payload, crc, err := w.copiedPayload(change.ID, change.PayloadFrom)
	if err != nil {
		return err
	}

	value := taskValue{
		payloadLen: len(payload),
		payloadCRC: crc,
		outside:    len(payload) > inlinePayload,
	}
	if !value.outside {
		value.payload = bytes.Clone(payload) // the transaction may end before writeTasks
	}
	if w.copies == nil {
		w.copies = map[task.ID]taskValue{}
	}
	w.copies[change.ID] = value

	if value.outside {
		return w.stagePayload(change.ID, payload)
	}
	return nil
}

// copiedPayload returns the payload of the live task from, and its checksum as a payload of the
// task id. If the stored checksum is wrong, so is the returned one: damage neither fails the
// commit nor passes as valid data.
func (w *writer) copiedPayload(id, from task.ID) (payload []byte, crc uint32, err error) {
	source := taskKey(from)
	payload, stored, err := w.storedPayload(from, source[:])
	if err != nil {
		return nil, 0, err
	}
	damage := stored ^ checksum(source[:], payload) // 0 if the payload is intact

	key := taskKey(id)
	return payload, checksum(key[:], payload) ^ damage, nil
}

// stageRecords stages the new journal values and parent outcomes, and returns the other records.
func (w *writer) stageRecords(records []task.Record) (rest []task.Record, err error) {
	if !slices.ContainsFunc(records, mayBeLarge) {
		return records, nil
	}

	for i, record := range records {
		w.step(i)
		if !mayBeLarge(record) {
			rest = append(rest, record)
			continue
		}

		bucket, err := w.table(bucketOf(record.Kind))
		if err != nil {
			return nil, err
		}
		key := recordKey(record.Kind, record.Key)
		if bucket.get(key) != nil { // overwriting it would change the state
			rest = append(rest, record)
			continue
		}

		framed := frame(&w.arena, key, record.Value)
		if err := w.stage(bucket, key, framed); err != nil {
			return nil, fmt.Errorf("record of kind %d, key %x: %w", record.Kind, record.Key, err)
		}
	}
	return rest, nil
}

// mayBeLarge reports whether a record writes a journal value or a parent's outcome.
func mayBeLarge(r task.Record) bool {
	return r.Value != nil && (r.Kind == task.KindJournalValue || r.Kind == task.KindParent)
}

// writeRecords writes the records other than tasks. A record without a value is deleted.
func (w *writer) writeRecords(records []task.Record) (err error) {
	var bucket *table // shared by consecutive records of one kind
	for i, record := range records {
		w.step(i)
		if i == 0 || record.Kind != records[i-1].Kind {
			bucket, err = w.table(bucketOf(record.Kind))
			if err != nil {
				return err
			}
		}

		key := recordKey(record.Kind, record.Key)
		old := bucket.get(key)
		if record.Value == nil {
			err = w.discard(bucket, key, old)
		} else {
			err = bucket.put(key, old, frame(&w.arena, key, record.Value))
		}
		if err != nil {
			return fmt.Errorf("record of kind %d, key %x: %w", record.Kind, record.Key, err)
		}
	}
	return nil
}

// recordKey prefixes the state machine's key with its kind. The state machine allows an empty
// key, but bbolt does not.
func recordKey(kind task.Kind, key []byte) []byte {
	b := make([]byte, 0, 1+len(key))
	b = append(b, byte(kind))
	return append(b, key...)
}

// taskID is the inverse of taskKey.
func taskID(key []byte) task.ID { return task.ID(binary.BigEndian.Uint64(key)) }

// progressEvery is the number of records between calls of writer.progress.
const progressEvery = 1024

// step reports progress periodically. It is called before the i-th record of a loop. It
// deliberately does not yield the processor: a slower checkpoint would fall behind, and all
// writes would then have to wait for it.
func (w *writer) step(i int) {
	if i%progressEvery == 0 && w.progress != nil {
		w.progress()
	}
}

// writeTasks writes the changes to live tasks. A task without a record is deleted.
func (w *writer) writeTasks(changes []task.TaskChange) error {
	for i := range changes {
		w.step(i)
		change := &changes[i]
		key := taskKey(change.ID)
		old := w.live.at(i)

		var err error
		switch {
		case change.Record == nil:
			err = w.deleteTask(change.ID, key[:], old)
		case change.KeepPayload:
			err = w.updateTask(key[:], old, change.Record)
		case change.PayloadFrom != 0:
			encoded := encodeTaskValue(&w.arena, key[:], change.Record, w.copies[change.ID])
			err = w.task.put(key[:], old, encoded)
		default:
			err = w.putTask(change, key[:], old)
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", change.ID, err)
		}
	}
	return nil
}

// putTask writes a task with its payload, unless stagePayloads has written that.
func (w *writer) putTask(change *task.TaskChange, key, old []byte) error {
	payload := change.Payload
	if len(payload) > maxPayload {
		return fmt.Errorf("payload of %d bytes", len(payload))
	}
	value := taskValue{
		payloadLen: len(payload),
		payloadCRC: checksum(key, payload),
		outside:    len(payload) > inlinePayload,
	}

	var err error
	switch {
	case !value.outside:
		// A small payload is stored with its task, and may replace a large one.
		value.payload = payload
		err = w.discard(w.payload, key, w.oldPayload(change.ID, key))
	case old != nil:
		// The task is already on disk, so its payload could not be staged.
		framed := frame(&w.arena, key, payload)
		err = w.payload.put(key, w.oldPayload(change.ID, key), framed)
	}
	if err != nil {
		return err
	}

	return w.task.put(key, old, encodeTaskValue(&w.arena, key, change.Record, value))
}

// updateTask writes a task's record and keeps the payload that is on disk, with its checksum.
func (w *writer) updateTask(key, old, record []byte) error {
	value, err := decodeStoredTask(key, old)
	if err != nil {
		return err
	}
	return w.task.put(key, old, encodeTaskValue(&w.arena, key, record, value))
}

// deleteTask deletes a live task and its payload.
func (w *writer) deleteTask(id task.ID, key, old []byte) error {
	if err := w.discard(w.payload, key, w.oldPayload(id, key)); err != nil {
		return err
	}
	return w.task.remove(key, old)
}

// oldPayload returns the value of a task in the payload bucket, or nil. It skips the lookup if
// the task cannot have one.
func (w *writer) oldPayload(id task.ID, key []byte) []byte {
	if !w.hasPayloads || id > w.lastTask {
		return nil
	}
	return w.payload.get(key)
}

// decodeStoredTask decodes the value of a live task that must exist. It returns ErrCorrupt if b
// is nil.
func decodeStoredTask(key, b []byte) (taskValue, error) {
	if b == nil {
		return taskValue{}, corrupt(bucketTask, key,
			"the task is missing, but its stored payload is needed")
	}
	return decodeTaskValue(key, b)
}

// storedPayload returns the payload of a live task and its stored checksum, without verifying
// the payload.
func (w *writer) storedPayload(id task.ID, key []byte) (payload []byte, crc uint32, err error) {
	value, err := decodeStoredTask(key, w.live.find(id))
	if err != nil {
		return nil, 0, err
	}
	if !value.outside {
		return value.payload, value.payloadCRC, nil
	}

	framed := w.payload.get(key)
	if len(framed) != crcSize+value.payloadLen {
		return nil, 0, corrupt(bucketPayload, key, "payload is missing or has the wrong size")
	}
	return framed[crcSize:], value.payloadCRC, nil
}

// liveTasks holds the stored values of the tasks that a checkpoint changes, read in one cursor
// pass before any task is written. Separate lookups for each task's payload and digest would
// take a quarter of the commit time.
//
// Invariant: the values point into the current transaction. writer.begin therefore reads them
// again.
type liveTasks struct {
	changes []task.TaskChange
	values  [][]byte // parallel to a prefix of changes; nil or absent if the task is not on disk
	next    int      // index at which find expects the next task
}

// maxSteps is the number of keys to skip with a cursor before a seek becomes cheaper.
const maxSteps = 16

// read loads the stored values for changes, which must be sorted by ID. It stops after last,
// the largest ID on disk.
func (l *liveTasks) read(cursor *bbolt.Cursor, changes []task.TaskChange, last task.ID) {
	l.changes = changes
	l.values = slices.Grow(l.values[:0], len(changes))
	l.next = 0

	var key, value []byte // at the cursor; a nil key calls for a seek
	for i := range changes {
		if changes[i].ID > last {
			return
		}
		wanted := taskKey(changes[i].ID)

		// Changed tasks are often neighbors, so try a few steps before seeking.
		for steps := 0; key != nil && bytes.Compare(key, wanted[:]) < 0; steps++ {
			if steps == maxSteps {
				key = nil
				break
			}
			key, value = cursor.Next()
		}
		if key == nil {
			key, value = cursor.Seek(wanted[:])
		}

		if bytes.Equal(key, wanted[:]) {
			l.values = append(l.values, value)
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

// find returns the stored value of a changed task, or nil. It first tries the position after
// the previous match, because tasks finish roughly in ID order.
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
	l.changes = nil
	l.values = l.values[:0]
}
