// Package scratch creates temporary directories for large data, such as the state of a test
// restore. A directory left by a killed process is removed when the next one is created in the same
// parent.
//
// This package is not for applications; see docs/reference/go-packages.md.
package scratch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// namePrefix is the name prefix of scratch directories. Nothing else may use it, because an
// unlocked directory with this prefix is removed.
const namePrefix = "rowlock-scratch-"

// Dir is a scratch directory that this process has locked.
type Dir struct {
	path string
	held *os.File // holds the lock
}

// New creates a scratch directory in parent, or in the system's temporary directory if parent is
// empty. It first removes any scratch directories that dead processes left there. use becomes part
// of the name, to help an operator who investigates a full disk.
func New(parent, use string) (*Dir, error) {
	if parent == "" {
		parent = os.TempDir()
	}
	sweep(parent)
	for {
		path, err := os.MkdirTemp(parent, namePrefix+use+"-")
		if err != nil {
			return nil, fmt.Errorf("create a temporary directory (set TMPDIR to use another location): %w", err)
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) { // another process removed it before it was locked
			continue
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open a temporary directory: %w", err), os.Remove(path))
		}
		// Ignore a locking error. If the file system has no locks, other processes cannot lock and
		// remove the directory either.
		if held, err := Hold(f); err == nil && (!held || !isSameFile(path, f)) {
			f.Close()
			continue
		}
		return &Dir{path: path, held: f}, nil
	}
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// Remove removes the directory and its contents.
func (d *Dir) Remove() error { return errors.Join(os.RemoveAll(d.path), d.held.Close()) }

// isSameFile reports whether path still refers to the open file f.
func isSameFile(path string, f *os.File) bool {
	found, err := os.Lstat(path)
	if err != nil {
		return false
	}
	own, err := f.Stat()
	return err == nil && os.SameFile(found, own)
}

// sweep removes this user's unlocked scratch directories in parent. It ignores errors, because
// leftover directories are harmless.
func sweep(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), namePrefix) {
			removeDead(filepath.Join(parent, e.Name()))
		}
	}
}

func removeDead(path string) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); !ok || int(owner.Uid) != os.Geteuid() {
		return
	}
	if held, err := Hold(f); err == nil && held && isSameFile(path, f) {
		_ = os.RemoveAll(path)
	}
}

// Hold locks an open file or directory until it is closed or the process exits. It reports false if
// the lock is already held. An error means that the file system does not support locks.
func Hold(f *os.File) (bool, error) {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return true, nil
}
