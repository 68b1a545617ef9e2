package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// New is the suffix of the temporary file that WriteDurably writes.
const New = ".new"

// WriteDurably atomically and durably replaces the file at path with data. A crash leaves either
// the old file or the new one.
func WriteDurably(path string, data []byte) error {
	tmp := path + New
	f, err := OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return NoSpace(err)
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, NoSpace(err))
	}
	return MoveDurably(tmp, path)
}

// MoveDurably renames a file that is already fsynced, and fsyncs the directory.
func MoveDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return fmt.Errorf("move into place: %w", NoSpace(err))
	}
	return Sync(filepath.Dir(to))
}

// MakeDirs creates dir and any missing parents, accessible only to the owner. It syncs the parent
// of each new directory, so the directories survive a crash even if nothing in them is ever synced.
func MakeDirs(dir string) error {
	return makeDirs(dir, func(path string) error { return os.Mkdir(path, 0o700) })
}

// MakeOwnedDirs is like MakeDirs, with the rule of ownership of Mkdir.
func MakeOwnedDirs(dir string) error { return makeDirs(dir, Mkdir) }

func makeDirs(dir string, mkdir func(string) error) error {
	if info, err := os.Stat(dir); err == nil {
		if !info.IsDir() {
			return &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
		}
		return nil
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := makeDirs(parent, mkdir); err != nil {
			return err
		}
	}
	if err := mkdir(dir); errors.Is(err, fs.ErrExist) {
		// dir may be a dangling link, for example to a disk that is not mounted. Fail, so that data
		// is not written to the wrong disk.
		if _, err := os.Stat(dir); err != nil {
			to, _ := os.Readlink(dir)
			return fmt.Errorf("%s is a symbolic link to %s, which must exist: %w", dir, to, err)
		}
	} else if err != nil {
		return err
	}
	if err := Sync(parent); !errors.Is(err, fs.ErrPermission) { // the parent may be writable but not readable
		return err
	}
	return nil
}

// Sync fsyncs a file or directory. It ignores EINVAL for a directory: some network file systems
// cannot sync directories, because their server records names immediately.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("fsync: %w", err)
	}
	err = f.Sync()
	if info, _ := f.Stat(); errors.Is(err, syscall.EINVAL) && info != nil && info.IsDir() {
		err = nil
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("fsync %s: %w", path, err)
	}
	return nil
}
