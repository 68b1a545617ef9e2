package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// This file is the layer between the package and bbolt. It names the buckets of the state file
// (doc.go says what they hold), creates and opens bbolt files, and keeps an open file alive while
// it has readers (handle).

// Bucket names. They are part of the file format.
const (
	bucketMeta           = "meta"            // the file's format, log position and digests
	bucketTask           = "task"            // live (unfinished) tasks
	bucketPayload        = "payload"         // payloads that are not stored with their live tasks
	bucketHistory        = "history"         // finished tasks, by queue and in order of finishing
	bucketHistoryID      = "history_id"      // index from task IDs to locations in the history
	bucketHistoryMark    = "history_mark"    // per queue, the point up to which history is trimmed
	bucketHistoryDeleted = "history_deleted" // tombstones of deleted finished tasks
)

// bucketOf returns the name of the bucket for records of kind k.
func bucketOf(k task.Kind) string { return fmt.Sprintf("record_%d", k) }

// lastBaseKind is the last record kind whose bucket exists in every state file. The bucket of a
// later kind is created by the first commit that writes such a record, so it may be missing, as it
// is in files from older versions.
const lastBaseKind = task.KindUnique

// dataBuckets returns the names of all buckets that a state file can have, except bucketMeta.
func dataBuckets() []string { return bucketsUpTo(task.Kinds[len(task.Kinds)-1]) }

// baseBuckets returns the names of the data buckets that every state file has.
func baseBuckets() []string { return bucketsUpTo(lastBaseKind) }

// bucketsUpTo returns the names of the buckets of tasks and of the record kinds up to last.
func bucketsUpTo(last task.Kind) []string {
	names := []string{
		bucketTask,
		bucketPayload,
		bucketHistory,
		bucketHistoryID,
		bucketHistoryMark,
		bucketHistoryDeleted,
	}
	for _, kind := range task.Kinds {
		if kind <= last {
			names = append(names, bucketOf(kind))
		}
	}
	return names
}

// statePage is the page size in bytes of a new state file. A checkpoint, which writes the state
// machine's recent changes to the file, changes many adjacent keys, so pages larger than the
// system's leave fewer pages to traverse, split and write.
const statePage = 16 << 10

// boltLockTimeout is how long bbolt waits for the lock of a file that another process has open.
const boltLockTimeout = time.Second

// boltOptions returns the bbolt options for the state file and raft.db. reserve is the initial size
// of the memory mapping in bytes.
//
// Commits do not write the freelist. Instead, bbolt rebuilds it with one traversal of the tree when
// it opens the file.
func boltOptions(reserve int) *bbolt.Options {
	return &bbolt.Options{
		Timeout:         boltLockTimeout,
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: reserve,
		OpenFile:        disk.OpenFile,
	}
}

// unsyncedOptions returns the options for building a file that the caller syncs once, before it
// renames the file.
func unsyncedOptions() *bbolt.Options {
	options := boltOptions(0 /* reserve */)
	options.NoSync = true
	options.NoGrowSync = true
	return options
}

// readOnlyOptions returns the options for reading a state file without changing it.
func readOnlyOptions() *bbolt.Options {
	return &bbolt.Options{ReadOnly: true, Timeout: boltLockTimeout}
}

// openBolt calls bbolt.Open under guard, which turns a panic on a damaged page into ErrCorrupt.
func openBolt(path string, options *bbolt.Options) (db *bbolt.DB, err error) {
	err = guard(func() (err error) {
		db, err = bbolt.Open(path, 0o600, options)
		return err
	})
	return db, err
}

// openState opens a state file that must exist, and verifies its pages and digests. A digest is the
// count and checksum of a bucket's records.
func openState(path string, options *bbolt.Options) (*bbolt.DB, Position, error) {
	// The pages come first, because a damaged one can make bbolt panic where guard cannot recover.
	found := digests{}
	if err := checkPages(path, found); err != nil {
		return nil, Position{}, err
	}
	db, err := openBolt(path, options)
	if err != nil {
		return nil, Position{}, openError(path, err)
	}

	var position Position
	err = guard(func() error {
		return db.View(func(tx *bbolt.Tx) (err error) {
			if position, err = readPosition(tx); err != nil {
				return err
			}
			return found.compare(tx.Bucket([]byte(bucketMeta)))
		})
	})
	if err != nil {
		return nil, Position{}, errors.Join(fmt.Errorf("%s: %w", path, err), db.Close())
	}
	return db, position, nil
}

// openError translates an error from opening a bbolt file into this package's errors.
func openError(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("%w: %s is in use by another process", ErrLocked, path)
	case errors.Is(err, bolterrors.ErrInvalid),
		errors.Is(err, bolterrors.ErrChecksum),
		errors.Is(err, bolterrors.ErrVersionMismatch):
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, ErrCorrupt):
		return fmt.Errorf("open %s: %w", path, err)
	}
	return fmt.Errorf("open %s: %w", path, disk.NoSpace(err))
}

// createBolt creates the file at path unless it exists. It calls build on a temporary path, syncs
// the result and renames it, so a crash never leaves a partial file at path.
func createBolt(dir Dir, path string, build func(tmp string) error) error {
	present, err := exists(path)
	if err != nil || present {
		return err
	}

	tmpDir, err := disk.MkdirTemp(dir.Incoming(), "create")
	if err != nil {
		return disk.NoSpace(err)
	}
	defer os.RemoveAll(tmpDir)

	tmpFile := tmpDir + "/new.db"
	if err := build(tmpFile); err != nil {
		return fmt.Errorf("create %s: %w", path, disk.NoSpace(err))
	}
	if err := disk.Sync(tmpFile); err != nil {
		return err
	}
	return disk.MoveDurably(tmpFile, path)
}

// handle is a reference-counted open state file, shared by the store and its views. The file is
// closed once the handle is retired and its last user has released it, so replacing the state file
// does not wait for readers.
type handle struct {
	db     *bbolt.DB
	closed chan struct{} // closed after db is closed
	err    error         // result of closing db; valid once closed is closed

	mu      sync.Mutex // guards the fields below
	users   int
	retired bool
}

func newHandle(db *bbolt.DB) *handle { return &handle{db: db, closed: make(chan struct{})} }

// acquire adds a user. It reports false if the handle is retired.
func (h *handle) acquire() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.retired {
		return false
	}
	h.users++
	return true
}

// release removes a user. The last user of a retired handle closes the file.
func (h *handle) release() {
	h.mu.Lock()
	h.users--
	unused := h.retired && h.users == 0
	h.mu.Unlock()

	if unused {
		h.close()
	}
}

// retire rejects new users, and closes the file as soon as it has none. It must be called only
// once.
func (h *handle) retire() {
	h.mu.Lock()
	h.retired = true
	unused := h.users == 0
	h.mu.Unlock()

	if unused {
		h.close()
	}
}

func (h *handle) close() {
	h.err = h.db.Close()
	close(h.closed)
}

// boltErrorLogger is a bbolt logger that stops the watchdog timer of a write as soon as the write
// fails. The watchdog detects a hung disk by timing each write.
//
// After a failed write, bbolt scans the whole file for free pages before it returns the error. The
// scan is slow for a large file, but is not I/O that could hang. If the timer kept running, the
// watchdog would mistake a full disk for a hung one. The zero value is ready to use.
type boltErrorLogger struct {
	*bbolt.DefaultLogger // discards all messages; set by options

	stop    atomic.Pointer[func()] // stops the timer of the current write; nil between writes
	stopped atomic.Uint64          // number of timers that Errorf has stopped
}

// Errorf stops the timer of the current write. bbolt calls it on the writing goroutine, before it
// rolls back.
func (e *boltErrorLogger) Errorf(string, ...any) {
	if stop := e.stop.Swap(nil); stop != nil {
		(*stop)()
		e.stopped.Add(1)
	}
}

// stopOnError arranges for stop to be called if bbolt logs an error. The caller must call end when
// the write returns. end also calls stop, so stop must be idempotent.
func (e *boltErrorLogger) stopOnError(stop func()) (end func()) {
	e.stop.Store(&stop)
	return func() {
		e.stop.Store(nil)
		stop()
	}
}

// options returns boltOptions with e as the logger.
func (e *boltErrorLogger) options(reserve int) *bbolt.Options {
	if e.DefaultLogger == nil {
		e.DefaultLogger = &bbolt.DefaultLogger{Logger: log.New(io.Discard, "", 0)}
	}
	options := boltOptions(reserve)
	options.Logger = e
	return options
}
