package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/rowlock/rowlock/store/disk"
)

// The marker is a file of its own, so that versions before 0.8.0 neither read nor erase it. It is empty, so it appears atomically and
// needs no space for data.

// AuthRequired reports whether dir is marked as holding data that must not be served to other machines without authentication.
func AuthRequired(dir string) (bool, error) { return exists(Dir(dir).path(authName)) }

// SetAuthRequired durably sets or removes that marker. The caller must hold the directory's lock.
func SetAuthRequired(dir string, required bool) error {
	marked, err := AuthRequired(dir)
	if err != nil || marked == required {
		return err
	}
	path := Dir(dir).path(authName)
	if required {
		err = disk.WriteFile(path, nil)
	} else if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("record whether the data directory requires authentication: %w", disk.NoSpace(err))
	}
	return disk.Sync(dir)
}
