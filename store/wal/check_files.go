package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// CheckFiles returns ErrCorrupt if a segment has been deleted or truncated, or has a damaged
// header. Reads do not notice that, because they use open files. Only the writer may call it.
func (l *Log) CheckFiles() error {
	for _, s := range l.segments {
		if err := s.checkFile(); err != nil {
			return err
		}
	}
	return nil
}

func (s *segment) checkFile() error {
	info, err := os.Stat(s.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s is missing", ErrCorrupt, s.path)
	case err != nil:
		return err
	case info.Size() < max(s.end, int64(s.initialSize)):
		return fmt.Errorf("%w: %s is truncated", ErrCorrupt, s.path)
	}
	return s.checkHeader(s.file)
}

func (s *segment) checkHeader(file io.ReaderAt) error {
	header := make([]byte, headerSize)
	if _, err := file.ReadAt(header, 0); err != nil {
		return fmt.Errorf("read %s: %w", s.path, err)
	}
	if !bytes.Equal(header, s.segmentHeader.encode()) {
		return fmt.Errorf("%w: %s: its header is damaged", ErrCorrupt, s.path)
	}
	return nil
}
