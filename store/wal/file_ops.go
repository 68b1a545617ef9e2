package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/rowlock/rowlock/store/disk"
)

// fileOps performs the operations that modify the log's files, so that tests can intercept them.
// The writer and background maintenance each have their own.
type fileOps struct {
	before func(step string) // test hook, called before each operation; may be nil
}

func (d *fileOps) step(what string) {
	if d.before != nil {
		d.before(what)
	}
}

func (d *fileOps) write(s *segment, b []byte, at int64) error {
	d.step("write")
	if _, err := s.file.WriteAt(b, at); err != nil {
		return fmt.Errorf("write %s: %w", s.path, disk.NoSpace(err))
	}
	return nil
}

// sync flushes the data of s to disk, together with the metadata that is needed to read it back.
func (d *fileOps) sync(s *segment) error {
	d.step("sync")
	if err := datasync(s.file); err != nil {
		return fmt.Errorf("sync %s: %w", s.path, disk.NoSpace(err))
	}
	return nil
}

// move renames a file durably.
func (d *fileOps) move(from, to string) error {
	d.step("move")
	return disk.MoveDurably(from, to)
}

// remove durably removes the file at path, which is in dir. A missing file is not an error.
func (d *fileOps) remove(dir, path string) error {
	d.step("remove")
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove a segment: %w", err)
	}
	return disk.Sync(dir)
}
