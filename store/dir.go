package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/rowlock/rowlock/store/disk"
)

// Dir is the path of a data directory.
type Dir string

// State is the path of the state file.
func (d Dir) State() string { return filepath.Join(string(d), "state.db") }

// Log is the path of the Raft log.
func (d Dir) Log() string { return filepath.Join(string(d), "raft.db") }

// Segments is the directory of the Raft log's entries, where they aren't in the file of Log; see package wal.
func (d Dir) Segments() string { return filepath.Join(string(d), "raft-log") }

// Lock is the path of the file whose lock says that the directory is in use.
func (d Dir) Lock() string { return filepath.Join(string(d), "lock") }

// Identity is the path of the identity file.
func (d Dir) Identity() string { return filepath.Join(string(d), "identity.json") }

// Diverged is the path of the file that says that the state here differs from the one that the cluster agreed on.
func (d Dir) Diverged() string { return filepath.Join(string(d), "diverged") }

// Restoring is the path of the file that says that a restore into the directory hasn't come to its end.
func (d Dir) Restoring() string { return filepath.Join(string(d), "restoring") }

// Images is the directory of the prepared state files that an entry of the log is to put in the state's place. They outlive a
// restart, as the entry may be executed after it.
func (d Dir) Images() string { return filepath.Join(string(d), "images") }

// Output is the directory of what attempts of tasks wrote; see package output.
func (d Dir) Output() string { return filepath.Join(string(d), "output") }

// Activity is the path of the activity history, from which the dashboard draws its charts.
func (d Dir) Activity() string { return filepath.Join(string(d), "activity.log") }

// Incoming is the directory of unfinished files: images on their way in or out, files being made. Open empties it.
func (d Dir) Incoming() string { return filepath.Join(string(d), "incoming") }

// create makes the directory if it doesn't exist.
func (d Dir) create() error {
	if err := disk.MakeDirs(string(d)); err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return nil
}

// clean empties Incoming. It needs the directory's lock.
func (d Dir) clean() error {
	if err := os.RemoveAll(d.Incoming()); err != nil {
		return fmt.Errorf("remove unfinished files: %w", err)
	}
	if err := os.Mkdir(d.Incoming(), 0o700); err != nil {
		return fmt.Errorf("create directory of unfinished files: %w", err)
	}
	return nil
}

// exists reports whether there is something at path.
func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// lockDir takes the directory for this process. The lock ends with the file's closing, at the latest with the process.
func lockDir(d Dir) (*os.File, error) {
	f, err := os.OpenFile(d.Lock(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		defer f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: data directory %s is in use by another process%s", ErrLocked, d, lockOwner(f))
		}
		return nil, fmt.Errorf("lock data directory %s: %w", d, err)
	}
	// Who has it is only told in messages: a full disk must not keep a member from starting.
	if err := f.Truncate(0); err == nil {
		_, _ = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	return f, nil
}

// lockOwner reads what the owner wrote: " (pid N)", or nothing.
func lockOwner(f *os.File) string {
	b, err := io.ReadAll(io.LimitReader(f, 32))
	if err != nil {
		return ""
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return ""
	}
	return fmt.Sprintf(" (pid %d)", pid)
}

// maxDivergence bounds the text of a divergence in bytes.
const maxDivergence = 4096

// MarkDiverged notes durably that the state in the directory differs from the one that the cluster agreed on: whoever
// opens the directory for serving refuses it. The text says where. The caller holds the directory through an open Store.
func MarkDiverged(dir, text string) error {
	text = text[:min(len(text), maxDivergence)]
	if err := disk.WriteDurably(Dir(dir).Diverged(), []byte(text+"\n")); err != nil {
		return fmt.Errorf("mark the state as diverged: %w", err)
	}
	return nil
}

// Divergence returns the text of MarkDiverged; false: the directory isn't marked.
func Divergence(dir string) (string, bool, error) {
	f, err := os.Open(Dir(dir).Diverged())
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	if err != nil {
		return "", false, fmt.Errorf("look for the mark of a diverged state: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxDivergence))
	if err != nil {
		return "", true, fmt.Errorf("read the mark of a diverged state: %w", err)
	}
	return strings.TrimSpace(string(b)), true, nil
}
