// Package logrotate limits the size of log files by rotating them to FILE.1, FILE.2 and so on.
package logrotate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// Turn rotates path to path.1, path.1 to path.2 and so on, keeping at most keep old files. The
// writer must then open a new file.
func Turn(path string, keep int) error {
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) { // already rotated; shifting again would drop an old file
		return nil
	}
	if keep == 0 {
		return os.Remove(path)
	}
	for i := keep; i > 0; i-- {
		from := path
		if i > 1 {
			from = fmt.Sprintf("%s.%d", path, i-1)
		}
		if err := os.Rename(from, fmt.Sprintf("%s.%d", path, i)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Disturbed reports whether another program, such as logrotate, has renamed, removed or truncated
// the file that was opened at path and has been written up to size. The writer must then open path
// again.
func Disturbed(file *os.File, path string, size int64) bool {
	opened, err := file.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	return !os.SameFile(opened, named) || (named.Mode().IsRegular() && named.Size() < size)
}

// File is a log file that rotates itself, and follows a rotation by another program. A single write
// is never split across files.
type File struct {
	Path string
	Size int64         // the size in bytes at which the file is rotated
	Age  time.Duration // the age at which the file is rotated; 0 means never
	Keep int           // the number of rotated files to keep
	Else io.Writer     // receives the writes that fail on the file
	Now  func() time.Time

	mu    sync.Mutex // guards what follows
	file  *os.File
	size  int64
	begun time.Time
}

// Open opens or creates the file.
func (f *File) Open() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.open()
}

// open opens the file for appending and closes the previous one. The caller must hold mu.
func (f *File) open() error {
	file, err := os.OpenFile(f.Path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if f.file != nil {
		_ = f.file.Close() // writes are unbuffered, so nothing is lost
	}
	f.file = file
	f.size = info.Size()
	f.begun = f.Now()
	if f.size == 0 {
		return nil
	}
	// An earlier process started this file. Estimate its start as the last write to the previous
	// file or, if there is none, as its own last write.
	f.begun = info.ModTime()
	if before, err := os.Stat(f.Path + ".1"); err == nil {
		f.begun = before.ModTime()
	}
	return nil
}

// Write appends p, first rotating the file if it is too large or too old. If rotation fails, it
// continues to append to the old file.
func (f *File) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if Disturbed(f.file, f.Path, f.size) {
		_ = f.open() // on failure, the old file remains open
	}
	full := f.size > 0 && (f.size+int64(len(p)) > f.Size || (f.Age > 0 && f.Now().Sub(f.begun) >= f.Age))
	if full && Turn(f.Path, f.Keep) == nil {
		_ = f.open() // on failure, the old file remains open under its new name
	}
	n, err := f.file.Write(p)
	f.size += int64(n)
	if err != nil {
		return f.Else.Write(p)
	}
	return n, nil
}
