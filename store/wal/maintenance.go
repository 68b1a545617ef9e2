package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/rowlock/rowlock/store/disk"
)

const (
	// spareName is the name of an obsolete segment file that is kept for reuse. New segments are
	// also built under this name.
	spareName = "spare"
	// zeroStep is the number of bytes that preallocation writes per sync. Small steps limit the
	// delay for appends, which share the disk.
	zeroStep = 256 << 10
)

// segmentMaintenance is one round of work on the log's directory: it removes obsolete segments,
// oldest first, and then prepares the next segment. It normally runs in the background, because
// creating or removing a file takes several fsyncs.
//
// A crash during segmentMaintenance can leave an empty trailing segment or a spare file. Open
// accepts both.
type segmentMaintenance struct {
	ops      *fileOps
	dir      string
	hasSpare bool // whether the spare file exists
	obsolete []*segment
	number   uint64 // number of the segment to create, or 0 for none
	size     int64  // minimum size of the new segment in bytes

	created *segment
	err     error
}

func (c *segmentMaintenance) run() {
	// Remove no further segments after an error. That would leave a gap in the numbers, which Open
	// rejects as corruption.
	for _, s := range c.obsolete {
		c.err = errors.Join(c.err, s.file.Close())
		switch {
		case c.err != nil:
		case s.noReuse:
			c.err = c.ops.remove(c.dir, s.path)
		default:
			c.err = c.recycle(s.path, s.size)
		}
	}
	if c.err == nil && c.number > 0 {
		c.created, c.err = c.createSegment()
	}
}

// recycle turns a segment file into the spare file. It removes the file instead if a spare already
// exists, if the file is oversized, or if the disk is too full for the rename.
func (c *segmentMaintenance) recycle(path string, room int64) error {
	if c.hasSpare || room > 2*segmentSize {
		return c.ops.remove(c.dir, path)
	}
	err := c.ops.move(path, filepath.Join(c.dir, spareName))
	if errors.Is(err, disk.ErrNoSpace) {
		return c.ops.remove(c.dir, path)
	}
	c.hasSpare = err == nil
	return err
}

// createSegment prepares a segment, reusing the spare file if there is one. The file gets its final
// name only when it is complete and synced, so a crash never leaves a partial segment. The next
// index in the header is not known yet; roll writes it.
func (c *segmentMaintenance) createSegment() (*segment, error) {
	spare := filepath.Join(c.dir, spareName)
	path := filepath.Join(c.dir, segmentName(c.number))
	f, err := disk.OpenFile(spare, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", path, disk.NoSpace(err))
	}
	s := &segment{segmentHeader: segmentHeader{number: c.number, salt: rand.Uint32()}, path: path, file: f, end: headerSize}
	if err = c.preallocate(s); err == nil {
		err = c.ops.move(spare, path)
	}
	c.hasSpare = false
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.RemoveAll(spare)) // free the space for other files
	}
	return s, nil
}

// preallocate extends the file of s to at least c.size bytes and writes a provisional header.
func (c *segmentMaintenance) preallocate(s *segment) error {
	info, err := s.file.Stat()
	if err != nil {
		return fmt.Errorf("stat %s: %w", s.path, err)
	}
	for s.size = info.Size(); s.size < c.size; {
		err := s.grow(c.ops, min(s.size+zeroStep, c.size))
		if s.number > 1 { // no append runs beside the creation of a log
			err = errors.Join(err, c.ops.sync(s))
		}
		if err != nil {
			return err
		}
	}
	s.segmentHeader.initialSize = uint32(min(s.size, maxBatch))
	if s.number == 1 { // a new log starts in it without a roll
		return s.writeHeader(c.ops, 0)
	}
	return s.writeHeader(c.ops, notStarted)
}

// writeHeader durably writes the header of s. next is the index after the log's last entry, or 0 if
// the log is empty.
func (s *segment) writeHeader(d *fileOps, next uint64) error {
	s.next = next
	return errors.Join(d.write(s, s.segmentHeader.encode(), 0), d.sync(s))
}

// startMaintenance starts background maintenance if there are obsolete segments or the next segment
// is due. If now is true, the next segment is due however empty the active one is. It does nothing
// until finishMaintenance has collected the previous round.
func (l *Log) startMaintenance(now bool) {
	s := l.active()
	due := l.prepared == nil && (now || s.end >= s.prepareAt)
	if l.maintenance != nil || (!due && len(l.obsolete) == 0) {
		return
	}
	c := &segmentMaintenance{ops: &l.backgroundOps, dir: l.dir, hasSpare: l.hasSpare, obsolete: l.obsolete}
	if due {
		c.number = s.number + 1
		c.size = l.nextSize(s.size)
	}
	done := make(chan *segmentMaintenance, 1)
	l.obsolete = nil
	l.maintenance = done
	go func() {
		c.run()
		done <- c
	}()
}

// nextSize returns the size of the segment that follows one of the given size. Sizes quadruple up
// to the normal segment size, so a small log has small files. A segment takes at most a quarter of
// the free disk space, but at least one growth step.
func (l *Log) nextSize(size int64) int64 {
	size = min(4*size, l.targetSize)
	if free, _, err := disk.Space(l.dir); err == nil {
		size = min(size, int64(free/4))
	}
	return max(size, l.growStep)
}

// waitForNextSegment blocks until the next segment is ready. It returns disk.ErrNoSpace if the disk
// has no space for it.
func (l *Log) waitForNextSegment() error {
	if err := l.finishMaintenance(true); err != nil {
		return err
	}
	l.startMaintenance(true)
	if err := l.finishMaintenance(true); err != nil {
		return err
	}
	if l.prepared == nil {
		return fmt.Errorf("create a segment in %s: %w", l.dir, disk.ErrNoSpace)
	}
	return nil
}

// finishMaintenance collects the result of background maintenance. If maintenance is still running,
// it blocks if wait is true and otherwise does nothing. A full disk is not an error; it only
// postpones the next segment.
func (l *Log) finishMaintenance(wait bool) error {
	if l.maintenance == nil || (!wait && len(l.maintenance) == 0) {
		return nil
	}
	c := <-l.maintenance
	l.maintenance = nil
	l.hasSpare = c.hasSpare
	if c.created != nil {
		l.prepared = c.created
	}
	if errors.Is(c.err, disk.ErrNoSpace) {
		l.active().prepareAt = l.active().end + l.growStep // retry after the log has grown by another step
		return nil
	}
	return c.err
}
