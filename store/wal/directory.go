package wal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/rowlock/rowlock/store/disk"
)

var ownNames = regexp.MustCompile(`^([0-9a-f]{16}\.wal|` + spareName + `|` + endMarkerName + `(` + regexp.QuoteMeta(disk.New) + `)?)$`)

// Remove deletes the files of the log in dir, and dir itself unless it has other files. If dir is a
// symbolic link, only the link is deleted.
func Remove(dir string) error {
	info, err := os.Lstat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode().Type() == fs.ModeSymlink:
		return os.Remove(dir)
	case !info.IsDir():
		return nil
	}
	if _, err := disk.RemoveNamed(dir, func(e fs.DirEntry) bool { return ownNames.MatchString(e.Name()) }); err != nil {
		return err
	}
	if err := os.Remove(dir); !errors.Is(err, fs.ErrExist) { // includes ENOTEMPTY
		return err
	}
	return nil
}

// Move durably moves a closed log to a directory that holds no log. The move is atomic unless that
// directory exists.
func Move(from, to string) error {
	if _, err := os.Lstat(to); err != nil {
		return disk.MoveDurably(from, to)
	}
	entries, err := os.ReadDir(from) // sorted, so the segments precede the end marker that refers to them
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := disk.MoveDurably(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return nil
}
