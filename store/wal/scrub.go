package wal

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/rowlock/rowlock/store/disk"
)

// Scrubber reads entries from the disk instead of the operating system's cache. It may be used
// beside the log's writer, but by only one goroutine.
type Scrubber struct {
	log     *Log
	segment *segment       // nil if no file is open
	file    *disk.Uncached // of segment
}

// Scrubber returns a Scrubber, which the caller must close.
func (l *Log) Scrubber() *Scrubber { return &Scrubber{log: l} }

// Read is like Log.Read, and also verifies the header of the entry's segment.
func (s *Scrubber) Read(index uint64) ([]byte, error) {
	l := s.log

	// The writer must not wait for the disk, so the first attempt reads without the lock.
	l.mu.RLock()
	in, at, err := l.locate(index)
	l.mu.RUnlock()
	if in == nil {
		return nil, err
	}
	if body, err := s.read(in, at, index); err == nil {
		return body, nil
	}

	// The entry may have been deleted or replaced meanwhile, which looks like damage.
	s.Close()
	l.mu.RLock()
	defer l.mu.RUnlock()
	if in, at, err = l.locate(index); in == nil {
		return nil, err
	}
	return s.read(in, at, index)
}

func (s *Scrubber) read(in *segment, at location, index uint64) ([]byte, error) {
	if s.segment != in {
		s.Close()
		file, err := disk.OpenUncached(in.path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: %s is missing", ErrCorrupt, in.path)
		}
		if err != nil {
			return nil, err
		}
		s.segment = in
		s.file = file
		if err := in.checkHeader(file); err != nil {
			return nil, err
		}
	}
	return in.read(s.file, at, index)
}

// Close closes the file that was last read.
func (s *Scrubber) Close() {
	if s.segment != nil {
		_ = s.file.Close() // it was only read
		s.segment = nil
	}
}
