package raftfsm

import "time"

// This file keeps checkpoints within the free disk space; see checkpointer for how they are
// written. A checkpoint writes its changes to new pages of the state file and frees the old pages
// only afterward, so the changes must stay small relative to the free space. Their size, called
// dirty, has two bounds:
//
//   - At the early bound, a checkpoint starts without waiting for the interval (setDirty).
//   - At the hard bound, no entry is applied until the next checkpoint starts (throttle).
//
// If the disk fills up anyway, the checkpoint is retried with a backoff. Entries are applied
// between the attempts, but new tasks are rejected once too much is unwritten (backlogged).

// diskShare limits the changes between two checkpoints to a quarter of the free space. The rest
// must have room for the checkpoint that is being written meanwhile, and for the overhead of both;
// see pendingGrowth.
const diskShare = 4

// minEarlyBytes is the lowest threshold for an early checkpoint, however little space is free.
const minEarlyBytes = 256 << 10

// bounds returns the sizes of changes at which an early checkpoint starts, and at which
// applying entries waits for a checkpoint.
func (c *checkpointer) bounds() (early, hard int64) {
	early = int64(c.config.Bytes)
	hard = int64(c.config.HardBytes)
	free, known := c.free()
	if !known {
		return early, hard
	}

	// A checkpoint starts at half of what the disk allows, before entries have to wait.
	allowed := max(int64(free/diskShare), 2*minEarlyBytes)
	return min(early, allowed/2), min(hard, allowed)
}

// setDirty records the size of the next checkpoint after each entry, and triggers an early
// checkpoint if it is large.
func (c *checkpointer) setDirty(dirty int) {
	c.dirty.Store(int64(dirty))

	early, _ := c.bounds()
	if int64(dirty) < early {
		return
	}
	select {
	case c.early <- struct{}{}:
	default: // a request is already pending
	}
}

// throttle blocks the application of entries while the changes since the last checkpoint exceed
// the hard limit. It returns when the next checkpoint has frozen those changes, or when waiting
// cannot help.
func (c *checkpointer) throttle() {
	_, hard := c.bounds()
	if c.dirty.Load() < hard {
		return // the usual case takes no lock
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	waited := false
	for c.mustWait() {
		waited = true
		c.changed.Wait()
	}
	if waited {
		c.metrics.throttled.Inc()
	}
}

// mustWait reports whether applying entries must wait for a checkpoint. Unless a commit is in
// progress, it returns false if the checkpointer is not running or cannot write, because the wait
// might never end. The caller must hold c.mu.
func (c *checkpointer) mustWait() bool {
	_, hard := c.bounds()
	switch {
	case c.dirty.Load() < hard || c.fatal.get() != nil:
		return false
	case c.writing:
		return true
	default:
		return c.running && c.problem.Load() == nil
	}
}

// pendingGrowth estimates by how many bytes the state file will grow for the entries that are
// already applied.
func (c *checkpointer) pendingGrowth() uint64 {
	bytes := uint64(c.dirty.Load() + c.unwritten.Load())
	return bytes + bytes/2 // bbolt leaves pages partly empty, and also rewrites their ancestors
}

// backlogged reports whether the state file cannot be written and the changes have reached
// HardBytes. New tasks must then be rejected.
func (c *checkpointer) backlogged() bool {
	return c.problem.Load() != nil && c.dirty.Load() >= int64(c.config.HardBytes)
}

// degraded returns why the state file cannot be written, or "" if it can.
func (c *checkpointer) degraded() string {
	if p := c.problem.Load(); p != nil {
		return *p
	}
	return ""
}

// recordDiskFull starts or extends the backoff after a commit has found the disk full. It logs
// only the first of consecutive failures. The caller must hold c.cycle.
func (c *checkpointer) recordDiskFull(err error) {
	c.metrics.checkpointFails.Inc()
	free, _ := c.free()
	c.backoff.failed(time.Now(), free, c.config.Interval)

	problem := err.Error()
	previousProblem := c.problem.Swap(&problem)
	if previousProblem == nil {
		c.logger.Error("cannot write the state file: the disk is full; retrying", "error", err)
	}
}

// backoffEnded reports whether run may attempt a checkpoint. That is always so unless the last
// attempt found the disk full.
func (c *checkpointer) backoffEnded() bool {
	c.cycle.Lock()
	defer c.cycle.Unlock()
	free, known := c.free()
	return c.backoff.due(time.Now(), free, known)
}

// maxDiskFullDelay is the longest delay between two attempts on a full disk.
const maxDiskFullDelay = 15 * time.Second

// diskFullBackoff spaces out checkpoints on a full disk. Failed attempts are expensive, because
// each fills the remaining space and makes bbolt scan its whole file. The delay doubles after each
// failure, and ends early when space is freed.
type diskFullBackoff struct {
	pause time.Duration // 0 if the last attempt succeeded
	at    time.Time     // when the next attempt is due
	free  uint64        // free space at the last failure
}

// failed records a failed attempt. first is the initial delay.
func (b *diskFullBackoff) failed(now time.Time, free uint64, first time.Duration) {
	b.pause = min(max(2*b.pause, first), maxDiskFullDelay)
	b.at = now.Add(b.pause)
	b.free = free
}

// due reports whether the delay has elapsed or the free space has grown significantly. known is
// false if the free space could not be measured.
func (b *diskFullBackoff) due(now time.Time, free uint64, known bool) bool {
	if b.pause == 0 || !now.Before(b.at) {
		return true
	}

	// A small increase does not count, because it may be the space that the failed attempt
	// released.
	const mebibyte = 1 << 20
	smallIncrease := b.free/8 + mebibyte
	return known && free > b.free+smallIncrease
}
