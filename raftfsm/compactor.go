package raftfsm

import (
	"log/slog"
	"sync"
	"time"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

const (
	// minTrailing is the number of checkpointed entries that are always kept, regardless of their
	// size, for members that lag slightly.
	minTrailing = 64
	// compactStep is the number of entries deleted per transaction. It is small because appends
	// wait for the deletion.
	compactStep = 256
	// minCompaction is the smallest number of entries that is worth deleting.
	minCompaction = 64
	// pinLinger is how long the entries after a snapshot are kept once the snapshot has been sent,
	// to give the recipient time to load it.
	pinLinger = time.Minute
	// pinBytes is the log size at which pins are ignored.
	pinBytes = 1 << 30
)

// compactor deletes the oldest log entries. It does so often and in small steps, because a deletion
// blocks appends like any other write.
//
// It never deletes the entry at the state file's position or any later entry.
type compactor struct {
	log    *raftLog
	config RaftConfig
	logger *slog.Logger
	now    func() time.Time

	archive   archivePin
	restoring func(goal uint64, since time.Time) (lowest uint64, ok bool) // see transport.restoringFrom; may be nil

	mu   sync.Mutex // guards pins
	pins map[*pin]struct{}
}

// pin protects the entries from index onward from compaction.
type pin struct {
	index   uint64
	expires time.Time // zero until the pin is released
}

// hold pins the entries from index onward until release is called. If linger is true, the pin lasts
// for another pinLinger.
func (c *compactor) hold(index uint64) (release func(linger bool)) {
	p := &pin{index: index}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pins[p] = struct{}{}
	return func(linger bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !linger {
			delete(c.pins, p)
		}
		p.expires = c.now().Add(pinLinger)
	}
}

// pinned returns the lowest pinned index, if there is one. It also removes expired pins.
func (c *compactor) pinned() (lowest uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	for p := range c.pins {
		if !p.expires.IsZero() && now.After(p.expires) {
			delete(c.pins, p)
			continue
		}
		if !ok || p.index < lowest {
			lowest = p.index
			ok = true
		}
	}
	return lowest, ok
}

// compact deletes the entries that are no longer needed now that the state file is at durable.
func (c *compactor) compact(durable store.Position) {
	first, err := c.log.FirstIndex()
	if err != nil || first == 0 {
		return
	}
	last, err := c.log.LastIndex()
	if err != nil {
		return
	}
	end := c.end(durable.Index, last) // exclusive
	if end < first+minCompaction {
		return
	}
	if err := c.deleteRange(first, end); err != nil {
		c.logger.Warn("cannot compact the raft log", "error", err)
	}
}

// deleteRange deletes the entries in [first, end) in steps.
func (c *compactor) deleteRange(first, end uint64) error {
	for first < end {
		to := min(first+compactStep, end) - 1
		if err := c.log.DeleteRange(first, to); err != nil {
			return err
		}
		first = to + 1
	}
	return nil
}

// end returns the first index to keep.
func (c *compactor) end(durable, last uint64) uint64 {
	if durable <= minTrailing || last <= minTrailing {
		return 0
	}
	end := min(c.log.KeepFrom(c.config.TrailingBytes), durable-minTrailing)
	if lowest, ok := c.pinned(); ok && c.log.Bytes() < pinBytes {
		end = min(end, lowest-min(lowest, minTrailing))
	}
	if c.restoring != nil && c.log.Bytes() < pinBytes {
		// On a slow link, a follower may need longer than the snapshot's pin lasts, and would then
		// get one snapshot after another.
		if lowest, ok := c.restoring(last-minTrailing, c.now().Add(-pinLinger)); ok {
			end = min(end, lowest-min(lowest, minTrailing))
		}
	}
	return min(end, c.archive.from(end))
}

// archiveWait is how long a member without an archive configuration keeps unarchived entries,
// counted from the last archive. It allows for a daily archive command that runs up to an hour
// late.
const archiveWait = task.Duration(25 * time.Hour / time.Microsecond)

// archivePin keeps the entries that are not archived yet. Every member keeps them, because any
// member may become the leader.
//
// The log may grow to RaftConfig.ArchiveBytes or to half of the disk space that is available to the
// log, whichever is less. Beyond that limit, no entries are kept for the archive, because the
// archive will have a gap in any case.
//
// The replicated position of the archive lags behind the real one. A log that begins after that
// position, as it does after a snapshot, is therefore no sign of a gap.
type archivePin struct {
	replica *replica
	log     *raftLog
	space   *disk.Room
	config  Config

	abandoned uint64 // the position of the archive when the log last exceeded the limit
}

// from returns the first index to keep, given that the entries from end onward are kept anyway.
func (p *archivePin) from(end uint64) uint64 {
	var archived task.Archived
	var now task.Time
	p.replica.read(func(state task.View) {
		archived = state.Archived()
		now = state.Now()
	})
	next := archived.Index + 1
	if archived.Index == 0 || next >= end || (p.config.Archive == nil && now-archived.At > archiveWait) {
		return end
	}
	if archived.Index == p.abandoned {
		return end // there is a gap already
	}
	bytes := p.log.Bytes()
	limit := p.config.Raft.ArchiveBytes
	if free, ok := p.space.Free(); ok {
		limit = min(limit, (bytes+free)/2)
	}
	if bytes > limit {
		p.abandoned = archived.Index
		return end
	}
	return next - min(next, minTrailing)
}
