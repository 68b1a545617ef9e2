package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// RemoveNamed removes the entries of dir that ours accepts, with their contents, and returns their
// number. It is how Rowlock empties a directory, because a program may keep its own files there. A
// missing directory is not an error.
func RemoveNamed(dir string, ours func(fs.DirEntry) bool) (removed int, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	for _, e := range entries {
		if ours(e) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
			removed++
		}
	}
	return removed, err
}
