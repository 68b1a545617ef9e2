package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/rowlock/rowlock/store/disk"
)

// Each marker is a file of its own, so that older versions neither read nor erase it. It is empty,
// so it appears atomically and needs no space for data.

// Guarded reports whether the server of dir was refusing requests when it stopped, because it may
// have started a second cluster.
func Guarded(dir string) (bool, error) { return exists(Dir(dir).path(guardName)) }

// SetGuarded durably sets or removes that marker. The caller must hold the directory's lock.
func SetGuarded(dir string, guarded bool) error { return Dir(dir).setMarker(guardName, guarded) }

// AuthRequired reports whether the server of dir last ran with a token or client certificates.
func AuthRequired(dir string) (bool, error) { return exists(Dir(dir).path(authName)) }

// SetAuthRequired durably sets or removes that marker. The caller must hold the directory's lock.
func SetAuthRequired(dir string, required bool) error { return Dir(dir).setMarker(authName, required) }

func (d Dir) setMarker(name string, set bool) error {
	path := d.path(name)
	marked, err := exists(path)
	if err != nil || marked == set {
		return err
	}
	if set {
		err = disk.WriteFile(path, nil)
	} else if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("update the marker %s: %w", name, disk.NoSpace(err))
	}
	return disk.Sync(string(d))
}
