package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/rowlock/rowlock/store/disk"
)

// Hold locks a data directory until release is called. It returns ErrLocked if another process,
// such as a running member, holds the lock.
func Hold(dir string) (release func() error, err error) {
	lock, err := lockDir(Dir(dir))
	if err != nil {
		return nil, err
	}
	return lock.Close, nil
}

// RemoveTemporary deletes the temporary files in a data directory, as Open does. The caller must
// hold the directory's lock.
func RemoveTemporary(dir string) error { return Dir(dir).cleanIncoming() }

// asideMark matches the divergence marker of an unfinished SetAside, and captures the name of the
// destination directory.
var asideMark = regexp.MustCompile(`^its files were being set aside in (aside-[0-9TZ.]+) when the process died: repeat 'rowlock cluster rebuild'$`)

// SettingAside reports whether a SetAside of dir was interrupted. If so, the state file may already
// have been moved, and SetAside must be repeated.
func SettingAside(dir string) (bool, error) {
	aside, err := unfinishedAside(dir)
	return aside != "", err
}

// unfinishedAside returns the destination directory of an interrupted SetAside, or "" if there is
// none.
func unfinishedAside(dir string) (string, error) {
	text, marked, err := Divergence(dir)
	if err != nil || !marked {
		return "", err
	}
	m := asideMark.FindStringSubmatch(text)
	if m == nil {
		return "", nil
	}
	return filepath.Join(dir, m[1]), nil
}

// SetAside moves the state file and log of a stopped member into a new subdirectory of dir, and
// returns the subdirectory's path. It leaves dir as an empty member with the identity id. The
// caller must hold the directory's lock.
//
// The files cannot be moved atomically, and a member must not start with only some of them.
// SetAside therefore marks dir as diverged before the first move, and removes the marker last.
// After a crash, the server refuses the directory, which still has an identity, and another call
// continues with the same subdirectory.
func SetAside(dir string, id Identity, now time.Time) (string, error) {
	d := Dir(dir)
	aside, err := beginAside(dir, now)
	if err != nil {
		return "", err
	}
	// Copy the identity instead of moving it, so that dir always has one. Keep the copy from an
	// interrupted call, because that call may already have replaced the original.
	kept := filepath.Join(aside, filepath.Base(d.Identity()))
	if _, err := os.Lstat(kept); errors.Is(err, fs.ErrNotExist) {
		if err := copyDurably(d.Identity(), kept); err != nil {
			return "", fmt.Errorf("set the files aside: %w", err)
		}
	}
	for _, path := range []string{d.State(), d.Log(), d.Segments()} {
		to := filepath.Join(aside, filepath.Base(path))
		moved, err := exists(to)
		if moved { // by an interrupted call, after which a refused start has created an empty one
			err = os.RemoveAll(path)
		} else if err == nil {
			err = os.Rename(path, to)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("set the files aside: %w", err)
		}
	}
	if err := errors.Join(disk.Sync(aside), disk.Sync(dir)); err != nil {
		return "", err
	}
	if err := errors.Join(d.setMarker(rebuiltName, true), SaveIdentity(dir, id)); err != nil {
		return "", err
	}
	if err := SetDamageMark(dir, nil); err != nil {
		return "", err
	}
	if err := os.Remove(d.Diverged()); err != nil {
		return "", fmt.Errorf("set the files aside: %w", err)
	}
	return aside, disk.Sync(dir)
}

// Rebuilt reports whether SetAside has emptied dir. Its server belongs to an existing cluster, and
// must not bootstrap one.
func Rebuilt(dir string) (bool, error) {
	marked, err := exists(Dir(dir).path(rebuiltName))
	if marked || err != nil {
		return marked, err
	}
	asides, err := fs.Glob(os.DirFS(dir), asidePattern) // versions before 0.11.0 left no marker
	return len(asides) > 0, err
}

// RemoveAside deletes the subdirectory of dir into which a SetAside has moved the files. The caller
// must hold the directory's lock.
func RemoveAside(dir, name string) error {
	if isAside, _ := filepath.Match(asidePattern, name); !isAside {
		return nil
	}
	return errors.Join(os.RemoveAll(Dir(dir).path(name)), disk.Sync(dir))
}

// AsideFor returns the path that SetAside will return for the same time: the destination of an
// interrupted call, or an unused name. The caller must hold the directory's lock.
func AsideFor(dir string, now time.Time) (string, error) {
	if aside, err := unfinishedAside(dir); err != nil || aside != "" {
		return aside, err
	}
	for ; ; now = now.Add(time.Millisecond) {
		aside := filepath.Join(dir, "aside-"+now.UTC().Format("20060102T150405.000Z"))
		if used, err := exists(aside); err != nil || !used {
			return aside, err
		}
	}
}

// beginAside creates the destination directory and marks dir as diverged. If an interrupted call
// has already done both, it returns that call's destination.
func beginAside(dir string, now time.Time) (string, error) {
	aside, err := unfinishedAside(dir)
	if err != nil || aside != "" {
		return aside, err
	}
	if aside, err = AsideFor(dir, now); err != nil {
		return "", err
	}
	empty, err := fs.Glob(os.DirFS(dir), asidePattern)
	if err != nil {
		return "", err
	}
	// Remove directories left by calls that crashed before writing the marker. Remove fails for
	// directories that contain files.
	for _, name := range empty {
		_ = os.Remove(Dir(dir).path(name))
	}
	if err := disk.Mkdir(aside); err != nil {
		return "", fmt.Errorf("set the files aside: %w", disk.NoSpace(err))
	}
	name := filepath.Base(aside)
	return aside, MarkDiverged(dir, "its files were being set aside in "+name+" when the process died: repeat 'rowlock cluster rebuild'")
}

// copyDurably copies a small file durably. It does nothing if the source does not exist.
func copyDurably(from, to string) error {
	data, err := os.ReadFile(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return disk.WriteDurably(to, data)
}
