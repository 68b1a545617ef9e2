package raftfsm

import (
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

const (
	// tailEntries and tailBytes bound the entries that a leader has appended but not yet written
	// to disk. Beyond them, raft waits for the disk. Both exceed what the proposer can have in
	// flight: maxInFlight is 8, and 8 entries of MaxLargeEntryBytes take 12 MiB.
	tailEntries = 64
	tailBytes   = 16 << 20

	// recentEntries and recentBytes bound the written entries that stay in memory, so that
	// replicating and applying them needs no disk read. recentEntries covers one replication request
	// (maxAppendEntries), and recentBytes covers maxInFlight entries of MaxEntryBytes each.
	recentEntries = 64
	recentBytes   = 4 << 20
)

// logTail holds the end of a leader's log in memory and writes it to disk in the background.
// raft replicates an entry only after the log store has accepted it, so accepting it early lets
// the leader and the followers write it in parallel. See ADR 13 in docs/adr.
//
// On every member, the tail also caches the most recently written entries:
//
//	           +-------------------+-----------------------+
//	evicted <- | written (a cache) | unwritten (only here) | <- tryAppend
//	           +-------------------+-----------------------+
//	                               ^ writeLoop moves this boundary to the right
//
// The hazard is that raft counts the leader toward the quorum as soon as the log store accepts
// an entry. raft can thus report an entry as committed while only a minority has it on disk,
// and a crash of the leader could still lose it. The rule is that this member never acts on an
// entry before the entry is on its own disk:
//
//   - It does not apply the entry, so no client receives a result. fsm.ApplyBatch calls
//     waitWritten.
//   - It does not tell followers that the entry is committed, so they do not apply it.
//     transport.outgoing calls clampToWritten.
//   - After it loses leadership, it does not acknowledge the entry to the new leader.
//     receiver.intercept calls waitWritten.
//
// If the leader crashes, nothing depends on its copy of the unwritten entries, just as if it
// had crashed before counting itself. Only command entries are written in the background.
// raft's internal entries, including configuration changes, take effect without passing these
// checks, and are written before raftLog.StoreLogs returns.
type logTail struct {
	// write writes entries durably. It waits for free space for a while before it returns
	// store.ErrNoSpace, so it can be retried without a delay.
	write func([]*raft.Log) error
	stop  chan struct{} // closed at shutdown, to stop waiting for free space

	mu sync.Mutex // guards the fields below

	// Invariant: entries have consecutive indexes, and the written ones come first. Only
	// written entries are evicted.
	entries        []*raft.Log
	unwritten      int // number of entries that are not on disk
	unwrittenBytes int // total size of the unwritten entries
	writtenBytes   int // total size of the written entries

	// Invariant: while there are unwritten entries and err is nil, exactly one goroutine
	// executes writeLoop.
	running bool          // whether that goroutine exists
	err     error         // permanent write error; no further write is attempted
	noSpace error         // set while a write is being retried because the disk is full
	changed chan struct{} // closed and replaced after each write attempt
}

// newLogTail returns an empty tail. It has a goroutine only while there are entries to write.
func newLogTail(write func([]*raft.Log) error, stop chan struct{}) *logTail {
	return &logTail{write: write, stop: stop, changed: make(chan struct{})}
}

// stopped reports whether the node is shutting down.
func (t *logTail) stopped() bool {
	select {
	case <-t.stop:
		return true
	default:
		return false
	}
}

// tryAppend appends logs, which must follow the existing entries, and starts writing them in
// the background. It returns false and appends nothing if the tail is full or the last write
// failed. The caller must then wait for the unwritten entries, write logs itself, and pass them
// to addWritten.
func (t *logTail) tryAppend(logs []*raft.Log) bool {
	size := sizeOf(logs)
	t.mu.Lock()
	defer t.mu.Unlock()

	failing := t.err != nil || t.noSpace != nil
	full := t.unwritten+len(logs) > tailEntries || t.unwrittenBytes+size > tailBytes
	if failing || full {
		return false
	}

	t.add(logs)
	t.unwritten += len(logs)
	t.unwrittenBytes += size
	if !t.running {
		t.running = true
		go t.writeLoop()
	}
	return true
}

// writeLoop writes entries until all are on disk or a write fails permanently. It retries on a
// full disk until shutdown, because raft already considers the entries stored.
func (t *logTail) writeLoop() {
	t.mu.Lock()
	defer t.mu.Unlock()

	for t.unwritten > 0 && t.err == nil {
		// Entries that are appended during this write share the next one.
		logs := t.unwrittenEntries()
		t.mu.Unlock()
		err := t.write(logs)
		t.mu.Lock()

		t.noSpace = nil
		switch {
		case err == nil:
			size := sizeOf(logs)
			t.unwritten -= len(logs)
			t.unwrittenBytes -= size
			t.accountWritten(size)
		case errors.Is(err, store.ErrNoSpace) && !t.stopped():
			t.noSpace = err
		default:
			t.err = err
		}

		// Wake the callers of waitWritten.
		close(t.changed)
		t.changed = make(chan struct{})
	}
	t.running = false
}

// addWritten caches entries that the caller has written synchronously. The tail must have no
// unwritten entries.
func (t *logTail) addWritten(logs []*raft.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(logs)
	t.accountWritten(sizeOf(logs))
}

// add appends logs to the entries in memory, or replaces those if logs do not continue them.
// Only addWritten passes such logs, so no unwritten entry is lost. The caller must hold t.mu.
func (t *logTail) add(logs []*raft.Log) {
	if len(t.entries) > 0 {
		last := t.entries[len(t.entries)-1]
		if logs[0].Index != last.Index+1 {
			t.entries = nil
			t.writtenBytes = 0
		}
	}
	t.entries = append(t.entries, logs...)
}

// unwrittenEntries returns the entries that are not on disk. The caller must hold t.mu.
func (t *logTail) unwrittenEntries() []*raft.Log {
	return t.entries[len(t.entries)-t.unwritten:]
}

// accountWritten counts size bytes of newly written entries, and evicts the oldest written
// entries that exceed the limits. The caller must hold t.mu.
func (t *logTail) accountWritten(size int) {
	t.writtenBytes += size

	for written := len(t.entries) - t.unwritten; written > 0; written-- {
		if written <= recentEntries && t.writtenBytes <= recentBytes {
			return
		}
		t.writtenBytes -= len(t.entries[0].Data)
		t.entries[0] = nil // the array must not keep the entry alive
		t.entries = t.entries[1:]
	}
}

// dropWritten evicts all written entries from memory. It is called before entries are deleted
// from the log, so that get cannot return a deleted entry.
func (t *logTail) dropWritten() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = slices.Clone(t.unwrittenEntries())
	t.writtenBytes = 0
}

// get returns the entry at index, or nil if it is not in memory.
func (t *logTail) get(index uint64) *raft.Log {
	t.mu.Lock()
	defer t.mu.Unlock()

	if len(t.entries) == 0 {
		return nil
	}
	first := t.entries[0].Index
	last := t.entries[len(t.entries)-1].Index
	if index < first || index > last {
		return nil
	}
	return t.entries[index-first]
}

// lastUnwritten returns the index of the last unwritten entry, or 0 if all entries are on disk.
func (t *logTail) lastUnwritten() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unwritten == 0 {
		return 0
	}
	return t.entries[len(t.entries)-1].Index
}

// clampToWritten returns index, lowered if necessary so that it covers no unwritten entry.
func (t *logTail) clampToWritten(index uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return min(index, t.lastWritten())
}

// lastWritten returns the index before the first unwritten entry, or math.MaxUint64 if all
// entries are on disk. The caller must hold t.mu.
func (t *logTail) lastWritten() uint64 {
	if t.unwritten == 0 {
		return math.MaxUint64
	}
	return t.unwrittenEntries()[0].Index - 1
}

// waitWritten blocks until all entries up to index are on disk. It returns an error if a write
// has failed permanently. If the disk is full, it keeps waiting if waitForSpace is set, and
// otherwise returns the write's store.ErrNoSpace.
func (t *logTail) waitWritten(index uint64, waitForSpace bool) error {
	for {
		t.mu.Lock()
		written := t.lastWritten() >= index
		changed := t.changed
		err := t.err
		if err == nil && !waitForSpace {
			err = t.noSpace
		}
		t.mu.Unlock()

		if written {
			return nil
		}
		if err != nil {
			return err
		}
		<-changed
	}
}

// sizeOf returns the total size of the entries' data, in bytes.
func sizeOf(logs []*raft.Log) (size int) {
	for _, l := range logs {
		size += len(l.Data)
	}
	return size
}
