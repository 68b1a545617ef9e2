package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/rowlock/rowlock/store"
)

// HasState returns an error unless the data directory contains a state file.
func HasState(dataDir string) error {
	if _, err := os.Stat(store.Dir(dataDir).State()); err != nil {
		return Exitf(ExitRefused, "data directory %s has no state (%s): check --data-dir", dataDir, Cause(err))
	}
	return nil
}

// HasBegun reports whether a data directory contains a state file or an unfinished restore.
func HasBegun(dataDir string) (bool, error) {
	if _, marked, err := store.Unfinished(dataDir); marked || err != nil {
		return marked, err
	}
	_, err := os.Stat(store.Dir(dataDir).State())
	return !errors.Is(err, fs.ErrNotExist), nil
}

// DataDirError adds the data directory to err, and a hint if another process has locked the
// directory.
func DataDirError(dataDir string, err error) error {
	// matches text: only to avoid naming the directory twice.
	if !strings.Contains(err.Error(), dataDir) {
		err = fmt.Errorf("data directory %s: %w", dataDir, err)
	}
	if errors.Is(err, store.ErrLocked) {
		text := strings.Replace(err.Error(), store.ErrLocked.Error()+": ", "", 1)
		return Exitf(ExitRefused, "%s: stop that process, or choose another directory with --data-dir", text)
	}
	if errors.Is(err, store.ErrNotEmpty) {
		return Exitf(ExitRefused, "%s", err)
	}
	return err
}

// UntilResumed describes a suspended cluster.
const UntilResumed = "it accepts tasks but dispatches none until you run 'rowlock cluster resume'"
