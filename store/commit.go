package store

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// This file writes a checkpoint, the state machine's changes since the previous one, to the state
// file. The package comment lists the file's buckets. A commit has these steps:
//
//  1. Stage the values that may be large: write them under keys that the old state does not use.
//  2. Write the other changes: to live tasks (commit_tasks.go), to the history of finished tasks
//     (commit_history.go), and to records, which hold the rest of the state, such as queues.
//  3. Trim the history: delete some of the finished tasks that are no longer retained.
//  4. Write the position of the last log entry that the checkpoint includes.
//
// Usually all steps share one bbolt transaction. But bbolt holds a transaction's changed pages in
// memory, so a large checkpoint stages values in earlier transactions, and leaves deletions to
// later ones. Meanwhile, the file lists those keys as garbage: present, but not part of the state.
// A crash at any point therefore leaves either the old or the new state. To sweep is to delete
// the garbage; see garbage.go.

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
	s.commitBegan.Store(&start)
	trims, err := s.write(file.db, cp, position)
	s.commitBegan.Store(nil)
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

// write calls transact under the watchdog, which detects a hung disk, and converts a panic on a
// damaged page into ErrCorrupt. It returns the history trims that remain for later commits.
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
		left, err = w.trim(s.trims.mergedWith(cp.Trims), cp.Trims)
		if err != nil {
			return err
		}
		if err := w.finish(position); err != nil {
			return err
		}
		return disk.NoSpace(w.tx.Commit())
	})

	// A successful commit leaves garbage if it has postponed deletions. One that found the disk
	// full leaves garbage if it had already committed some staged keys.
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
	arena     arena       // memory for the values of the current transaction
	live      liveTasks   // stored values of the tasks that the checkpoint changes
	tasks     []chunkTask // finished tasks that are being encoded for the history
	locations []location  // where those tasks were written, for the history's index by ID
}

// scratchTasks is the number of tasks, at 128 bytes each, above which the buffers are freed
// instead of reused. Between commits, these buffers therefore use at most about 16 MiB.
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
	changed *changedKeys // keys that a running Store.Vacuum must copy again; may be nil
	base    uint64       // index of the last commit, on which this write builds

	// progress restarts the watchdog's timer, because a checkpoint of millions of tasks takes
	// longer than the timeout. It is nil if the write is not watched, as in moveImage.
	progress func()

	// The current transaction and its tables, set by begin. A table is a bucket that keeps its
	// digest, the count and hash of its contents, up to date.
	tx            *bbolt.Tx
	cost          txCost   // estimated memory of tx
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

	historyAdded int                   // history keys written so far; see trimBudget
	copies       map[task.ID]taskValue // payloads that stageCopy has read, by recipient ID

	staged    garbage // new keys, which are garbage until the position is written
	split     bool    // whether staging has filled a transaction and started another
	discarded garbage // keys to delete after the position is written
}

// appendFill is the fill factor at which bbolt splits pages in buckets whose keys mostly
// ascend. Few keys are later inserted into those pages, so the default of 0.5 would leave them
// half empty.
const appendFill = 0.95

// newWriter returns a writer that uses the store's buffers. The caller must hold s.commit.
func (s *Store) newWriter(progress func()) *writer {
	return &writer{
		scratch:  &s.scratch,
		logger:   s.options.Logger,
		changed:  s.changed,
		base:     s.Position().Index,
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
	if _, err := positionSince(w.tx, w.base); err != nil {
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

	// Values that were read in an earlier transaction are no longer valid.
	w.live.read(w.task.Cursor(), w.live.changes, w.lastTask)
	return nil
}

// table opens a bucket for writing, once per transaction. It creates a missing bucket, because
// those of newer record kinds exist only after their first use; see lastBaseKind.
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

// putDigests writes the digests of the changed buckets. Opening the file compares them with the
// buckets' contents, to detect a missing or stale value.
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

// progressEvery is the number of records between calls of writer.progress. By default, the disk
// watchdog allows 8 s between calls, or about 8 ms per record.
const progressEvery = 1024

// reportProgress calls w.progress once per progressEvery records. i is the index of the next
// record. It deliberately does not yield the processor: a slower checkpoint would fall behind,
// and all writes would then have to wait for it.
func (w *writer) reportProgress(i int) {
	if i%progressEvery == 0 && w.progress != nil {
		w.progress()
	}
}

// checkpoint writes everything in cp except its history trims. The order matters in two ways:
// staging precedes all other writes (see writer), and stageHistory copies the payloads of
// finished tasks before writeTasks deletes them.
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
	if err := w.writeTombstones(cp.Deleted); err != nil {
		return err
	}
	return w.writeTasks(cp.Tasks)
}

// stageRecords stages the records that may be large and are not on disk yet. It returns the other
// records, for writeRecords.
func (w *writer) stageRecords(records []task.Record) (rest []task.Record, err error) {
	if !slices.ContainsFunc(records, mayBeLarge) {
		return records, nil
	}

	for i, record := range records {
		w.reportProgress(i)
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

// mayBeLarge reports whether a record writes user data that may be large: a value in a task's
// journal of steps, or the outcome of a task that others depend on.
func mayBeLarge(r task.Record) bool {
	return r.Value != nil && (r.Kind == task.KindJournalValue || r.Kind == task.KindParent)
}

// writeRecords writes the records other than tasks. A record without a value is deleted.
func (w *writer) writeRecords(records []task.Record) (err error) {
	var bucket *table // shared by consecutive records of one kind
	for i, record := range records {
		w.reportProgress(i)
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
