package disk

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
)

// Everything in a data directory is created by the functions of this file, which are like those of
// package os with one more rule: what root creates in another user's directory gets that
// directory's owner and group. Otherwise a single command under sudo would leave files that the
// server cannot open. That user controls the directory's entries, so root also refuses to open a
// symbolic link there for writing.

// TempSuffix ends the name of every temporary file and directory. A program may keep files beside
// them, so only these are ever cleaned up.
const TempSuffix = ".rowlock-temp"

// OpenFile is like [os.OpenFile].
func OpenFile(path string, flag int, perm os.FileMode) (*os.File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR|os.O_CREATE) != 0 {
		if parent := foreignParent(path); parent != nil {
			defer parent.close()
			return parent.openFile(path, flag, perm)
		}
	}
	return os.OpenFile(path, flag, perm)
}

// WriteFile is like [os.WriteFile], for a file that only its owner can access.
func WriteFile(path string, data []byte) error {
	f, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// Mkdir is like [os.Mkdir], for a directory that only its owner can access.
func Mkdir(path string) error {
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	return Adopt(path)
}

// MkdirAll is like [os.MkdirAll], for directories that only their owner can access.
func MkdirAll(path string) error {
	err := Mkdir(path)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err = MkdirAll(parent); err == nil {
			err = Mkdir(path)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return os.MkdirAll(path, 0o700) // fails unless path is a directory
	}
	return err
}

// Adopt applies the rule of ownership to a directory or socket that the caller has just created.
func Adopt(path string) error {
	parent := foreignParent(path)
	if parent == nil {
		return nil
	}
	defer parent.close()
	return parent.adopt(path)
}

// CreateTemp creates a file in dir whose name begins with prefix and ends with TempSuffix.
func CreateTemp(dir, prefix string) (*os.File, error) {
	for {
		f, err := OpenFile(tempPath(dir, prefix), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if !errors.Is(err, fs.ErrExist) {
			return f, err
		}
	}
}

// MkdirTemp is like CreateTemp, for a directory.
func MkdirTemp(dir, prefix string) (string, error) {
	for {
		path := tempPath(dir, prefix)
		err := Mkdir(path)
		if !errors.Is(err, fs.ErrExist) {
			return path, err
		}
	}
}

func tempPath(dir, prefix string) string {
	return filepath.Join(dir, prefix+strconv.FormatUint(uint64(rand.Uint32()), 10)+TempSuffix)
}
