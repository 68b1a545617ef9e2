package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/rowlock/rowlock/store/disk"
)

// NewFile atomically writes a file that must not exist yet.
func NewFile(path string, text []byte, mode os.FileMode) error {
	return writeFile(path, text, mode, false)
}

// ReplaceFile atomically writes a file that may exist. See StageFile for its owner and permissions.
func ReplaceFile(path string, text []byte, mode os.FileMode) error {
	return writeFile(path, text, mode, true)
}

func writeFile(path string, text []byte, mode os.FileMode, replace bool) error {
	f, err := StageFile(path, text, mode, replace)
	if err != nil {
		return err
	}
	defer f.Discard()
	return f.Commit()
}

// StagedFile is content that has been written durably next to its destination.
type StagedFile struct {
	// Temp is the path of the content until it is committed.
	Temp    string
	path    string
	replace bool
}

// StageFile does everything that is needed to write path except the final rename. A new file gets
// mode. A replacement gets the owner, group and permissions of the existing file, so that the
// service which reads it keeps its access.
func StageFile(path string, text []byte, mode os.FileMode, replace bool) (*StagedFile, error) {
	old, err := os.Stat(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-")
	if err != nil {
		return nil, err
	}
	_, err = f.Write(text)
	if err == nil && replace && old != nil {
		mode = old.Mode().Perm()
		err = copyOwner(f, old)
	}
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close(), disk.Sync(filepath.Dir(path))); err != nil {
		return nil, errors.Join(err, os.Remove(f.Name()))
	}
	return &StagedFile{Temp: f.Name(), path: path, replace: replace}, nil
}

// Commit moves the content to its destination. If the move fails, the content remains at Temp.
func (f *StagedFile) Commit() error {
	move := os.Rename
	if !f.replace {
		move = os.Link // unlike a rename, it fails if the destination exists
	}
	if err := move(f.Temp, f.path); errors.Is(err, os.ErrExist) {
		return Exitf(ExitRefused, "%s already exists", f.path)
	} else if err != nil {
		return err
	}
	f.Discard()
	return disk.Sync(filepath.Dir(f.path))
}

// Discard removes the content unless it has been committed.
func (f *StagedFile) Discard() { os.Remove(f.Temp) }

// copyOwner gives f the owner and group of another file.
func copyOwner(f *os.File, other os.FileInfo) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	from, ok := info.Sys().(*syscall.Stat_t)
	to, known := other.Sys().(*syscall.Stat_t)
	if !ok || !known || (from.Uid == to.Uid && from.Gid == to.Gid) {
		return nil
	}
	if err := f.Chown(int(to.Uid), int(to.Gid)); err != nil {
		return fmt.Errorf("cannot keep the owner and group of %s: run this command as its owner or as root (%w)", other.Name(), err)
	}
	return nil
}
