package raftfsm

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

const (
	// fullRetry is the delay before a write to a full disk is retried.
	fullRetry = 100 * time.Millisecond
	// fullTimeout is how long a member waits for free space before it fails an append. See
	// raftLog.spaceTimeout for exceptions.
	fullTimeout = 2 * time.Second
)

// raftLog adapts store.LogStore to raft, which steps down or panics when a write fails. If the disk
// is full, raftLog retries the write until space is available. After any other failure the state of
// the disk is unknown, so raftLog stops the node.
type raftLog struct {
	*store.LogStore
	fatal     *fatal
	alone     func() bool // reports whether this member is the only voter
	stop      chan struct{}
	full      atomic.Bool
	truncated atomic.Bool // the end of the log was deleted, and no entry has been written since

	tail          *logTail    // entries that a leader writes in the background
	speed         diskSpeed   // latency of this member's log writes
	beforeWrite   func()      // Config.BeforeWrite; never nil
	suspect       func(error) // reports an entry that the disk cannot read; never nil
	leads         func() bool // reports whether raft is in the leader state
	forceStepDown atomic.Bool // fail the leader's next append, which makes raft step down
}

// errStepDown fails an append in order to make raft step down. See leaderHealth.stepDown.
var errStepDown = errors.New("stepping down as leader")

var _ raft.LogStore = (*raftLog)(nil)

func newRaftLog(log *store.LogStore, f *fatal, alone func() bool) *raftLog {
	l := &raftLog{LogStore: log, fatal: f, alone: alone, leads: func() bool { return false }, stop: make(chan struct{})}
	l.beforeWrite = func() {}
	l.suspect = func(error) {}
	l.tail = newLogTail(func(logs []*raft.Log) error { return l.store(logs, fullTimeout) }, l.stop)
	return l
}

// Close waits for unwritten entries and closes the log.
func (l *raftLog) Close() error {
	return errors.Join(l.tail.waitWritten(math.MaxUint64, false), l.LogStore.Close())
}

func (l *raftLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries. On the leader of several voters, command entries are normally written
// in the background (see logTail). All other entries are on disk when StoreLogs returns.
func (l *raftLog) StoreLogs(logs []*raft.Log) error {
	changesMembers := slices.ContainsFunc(logs, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration })
	if !changesMembers && l.forceStepDown.Load() && l.leads() && l.forceStepDown.Swap(false) {
		return errStepDown
	}
	background := l.leads() && !l.alone() && !slices.ContainsFunc(logs, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
	if background && l.tail.tryAppend(logs) {
		return nil
	}
	timeout := l.spaceTimeout()
	err := l.tail.waitWritten(math.MaxUint64, timeout == 0)
	if err == nil {
		err = l.store(logs, timeout)
	}
	switch {
	case err == nil:
		l.tail.addWritten(logs)
		l.truncated.Store(false)
	case changesMembers && l.leads():
		// raft adopts the new configuration even though the write failed, and would count votes by
		// a configuration that is not in the log.
		l.fatal.fail("change membership", fmt.Errorf("%w: %w", ErrRestart, err))
	}
	return err
}

// store writes entries to disk and measures the latency. See write for the timeout.
func (l *raftLog) store(logs []*raft.Log, timeout time.Duration) error {
	return l.write(timeout, func() error {
		return l.speed.time(func() error {
			l.beforeWrite()
			return l.LogStore.StoreLogs(logs)
		})
	})
}

// spaceTimeout returns how long an append may wait for free space, or 0 if it must wait indefinitely.
//
// The only voter waits indefinitely, because no other member could take over. So does a member
// whose log was just truncated. raft replaces conflicting entries in two steps, a deletion and an
// append. If the append fails, raft still remembers the deleted entries as the end of its log, and
// could vote or lead on the basis of entries that no longer exist.
func (l *raftLog) spaceTimeout() time.Duration {
	if l.alone() || l.truncated.Load() {
		return 0
	}
	return fullTimeout
}

func (l *raftLog) DeleteRange(from, to uint64) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if err := l.tail.waitWritten(to, false); err != nil {
		return err
	}
	l.tail.dropWritten()
	err = l.write(fullTimeout, func() error { return l.LogStore.DeleteRange(from, to) })
	if err == nil && to >= last {
		l.truncated.Store(true)
	}
	return err
}

// GetLog reads an entry. raft panics if it cannot read an entry that it must apply. If the entry is
// corrupt, GetLog therefore never returns, and makes Run return an error instead.
func (l *raftLog) GetLog(index uint64, log *raft.Log) error {
	if recent := l.tail.get(index); recent != nil {
		*log = *recent
		return nil
	}
	err := l.LogStore.GetLog(index, log)
	if err != nil && errors.Is(err, store.ErrCorrupt) {
		l.fatal.fail("read the raft log", err)
		l.halt()
	}
	if store.IsDamage(err) {
		l.suspect(err)
	}
	return err
}

// LastIndex returns the index of the last entry, which may not be on disk yet.
func (l *raftLog) LastIndex() (uint64, error) {
	if last := l.tail.lastUnwritten(); last > 0 {
		return last, nil
	}
	return l.LogStore.LastIndex()
}

// halt blocks the calling raft goroutine forever. Run has returned or is about to, and the process
// then exits.
func (l *raftLog) halt() { select {} }

// write calls fn, and retries it while the disk is full until the timeout expires or the node
// stops. A timeout of 0 never expires. Any other error is fatal to the node.
func (l *raftLog) write(timeout time.Duration, fn func() error) error {
	start := time.Now()
	for {
		err := fn()
		if err == nil {
			l.full.Store(false)
			return nil
		}
		if !errors.Is(err, store.ErrNoSpace) {
			l.fatal.fail("write the raft log", err)
			return err
		}
		l.full.Store(true)
		if timeout > 0 && time.Since(start) > timeout {
			return err
		}
		select {
		case <-l.stop:
			return err
		case <-time.After(fullRetry):
		}
	}
}

// verify reads the entries after position p before raft replays them, so that corruption causes an
// error instead of a panic.
func (l *raftLog) verify(p store.Position) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	var entry raft.Log
	for i := p.Index + 1; i <= last; i++ {
		if err := l.LogStore.GetLog(i, &entry); err != nil {
			return fmt.Errorf("check the raft log before its replay: %w", err)
		}
	}
	return nil
}

// reconcileSnapshot makes the log consistent with a state that was installed at position p while
// raft is running.
//
// It deletes the entries before p, because a gap would otherwise separate them from the entries
// that follow. If the entry at p has a different term, it overwrites that entry with a placeholder.
// Otherwise raft would compare the stale entry with the leader's, reject the leader's requests, and
// be sent snapshots forever (raft#697).
//
// It returns ErrRestart if the conflicting entry is the last one, because raft caches that entry's
// term. LogStore.Reconcile repairs the log at the next start.
func (l *raftLog) reconcileSnapshot(p store.Position) error {
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if first < p.Index {
		if err := l.DeleteRange(first, min(last, p.Index-1)); err != nil {
			return err
		}
	}
	if first > p.Index || last < p.Index {
		return nil
	}
	var entry raft.Log
	if err := l.LogStore.GetLog(p.Index, &entry); err != nil {
		return err
	}
	if entry.Term == p.Term {
		return nil
	}
	if last == p.Index {
		return fmt.Errorf("%w: the log's last entry, %d, has term %d, but the installed state has term %d",
			ErrRestart, last, entry.Term, p.Term)
	}
	// The later entries conflict too. raft replaces them when the leader sends its entries.
	return l.StoreLog(&raft.Log{Index: p.Index, Term: p.Term, Type: raft.LogNoop})
}
