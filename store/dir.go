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

	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/store/disk"
)

// Dir is the path of a data directory. Its exported methods return the paths of the files in it.
// Some of those files are markers, which record a fact by existing. An image is a copy of the state
// file.
type Dir string

const (
	tagName        = "ROWLOCK.TAG" // marks the directory as Rowlock's; see Dir.own
	lockName       = "lock"
	incomingName   = "incoming"
	stateName      = "state.db"
	logName        = "raft.db"
	segmentsName   = "raft-log"
	identityName   = "identity.json"
	divergedName   = "diverged"
	restoringName  = "restoring"
	imagesName     = "images"
	outputName     = "output"
	activityName   = "activity.log"
	quarantineName = "quarantine"
	setAsideName   = "set-aside"
	sessionsName   = "host-sessions"
	guardName      = "second-cluster-guard"
	rebuiltName    = "rebuilt"
	authName       = "auth-required"
	damagedName    = "damaged"
	scrubbedName   = "scrubbed"
	repairedName   = "repaired"

	// asidePattern matches the directories that SetAside creates, whose names end with a time.
	asidePattern = "aside-????????T??????.???Z"
)

// usedNames returns every name that Rowlock creates, replaces or deletes in a data directory, apart
// from those that match asidePattern. It leaves all other names alone.
func usedNames() []string {
	return []string{
		tagName, lockName, incomingName, stateName, logName, segmentsName,
		imagesName, outputName, quarantineName, setAsideName,
		identityName, identityName + disk.New,
		divergedName, divergedName + disk.New,
		restoringName, restoringName + disk.New,
		activityName, activityName + disk.New,
		sessionsName, sessionsName + disk.New,
		damagedName, damagedName + disk.New,
		scrubbedName, scrubbedName + disk.New,
		repairedName, repairedName + disk.New,
		unixsocket.Name, unixsocket.DashboardName, guardName, rebuiltName, authName,
	}
}

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// State returns the path of the state file.
func (d Dir) State() string { return d.path(stateName) }

// Log returns the path of raft.db, which holds the Raft terms and votes and, with LogBolt, the
// entries.
func (d Dir) Log() string { return d.path(logName) }

// Segments returns the directory that holds the Raft log's entries with LogWAL. See package wal.
func (d Dir) Segments() string { return d.path(segmentsName) }

// Lock returns the path of the file that a process locks while it uses the directory.
func (d Dir) Lock() string { return d.path(lockName) }

// Identity returns the path of the identity file.
func (d Dir) Identity() string { return d.path(identityName) }

// Diverged returns the path of the marker that MarkDiverged writes.
func (d Dir) Diverged() string { return d.path(divergedName) }

// Restoring returns the path of the marker of an unfinished offline restore.
func (d Dir) Restoring() string { return d.path(restoringName) }

// Images returns the directory of the state files that are staged for an online restore. They
// survive a restart, because the log entry that installs one may be applied after the restart.
func (d Dir) Images() string { return d.path(imagesName) }

// Output returns the directory of task output. See package output.
func (d Dir) Output() string { return d.path(outputName) }

// Streams returns the directory of the text that steps stream, which has the format of task output.
func (d Dir) Streams() string { return filepath.Join(d.Output(), "streams") }

// Activity returns the path of the activity history, from which the dashboard draws its charts.
func (d Dir) Activity() string { return d.path(activityName) }

// Socket returns the path of the socket on which an embedded server listens.
func (d Dir) Socket() string { return d.path(unixsocket.Name) }

// DashboardSocket returns the path of the socket on which an embedded server serves its dashboard
// to the processes that have joined it.
func (d Dir) DashboardSocket() string { return d.path(unixsocket.DashboardName) }

// HostSessions returns the path of the list of worker sessions in the process that embeds the server.
func (d Dir) HostSessions() string { return d.path(sessionsName) }

func isSocket(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().Type() == fs.ModeSocket
}

// socketHint returns the part of ErrLocked that names the socket, or "" if the lock's owner has none.
func (d Dir) socketHint() string {
	path, err := filepath.Abs(d.Socket())
	if err != nil || !isSocket(path) {
		return ""
	}
	return ", which accepts clients at " + unixsocket.Scheme + path + " (--addr, ROWLOCK_ADDR)"
}

// Incoming returns the directory of temporary files, such as images in transit and files under
// construction. Open removes them. Only its owner can enter it.
func (d Dir) Incoming() string { return d.path(incomingName) }

// SetAsideCommands returns the directory of the commands that an operator has removed from the log.
func (d Dir) SetAsideCommands() string { return d.path(setAsideName) }

// create makes the directory if it doesn't exist.
func (d Dir) create() error {
	if err := disk.MakeDirs(string(d)); err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return nil
}

// cleanIncoming removes the temporary files from Incoming, and leaves a directory that only its
// owner can enter. The caller must hold the directory's lock.
func (d Dir) cleanIncoming() error {
	path := d.Incoming()
	// Finished files are renamed from Incoming into the data directory, which works only within one
	// file system. A symbolic link may lead to another file system, so it is removed.
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSymlink {
		_ = os.Remove(path)
	}

	// Recreate the directory if it is empty or missing, because a new one has the right owner.
	_, err := disk.RemoveNamed(path, isTemporary)
	rmdirErr := syscall.Rmdir(path)
	isGone := rmdirErr == nil || errors.Is(rmdirErr, fs.ErrNotExist)
	if isGone {
		err = disk.Mkdir(path)
	} else if err == nil { // the directory has files that are not Rowlock's, so it must stay
		_ = os.Chmod(path, 0o700) // some file systems have no modes
	}
	if err != nil {
		return fmt.Errorf("prepare the directory of unfinished files: %w", err)
	}
	return nil
}

// temporaryPath returns a path in Incoming that cleanIncoming removes.
func (d Dir) temporaryPath(name string) string {
	return filepath.Join(d.Incoming(), name+disk.TempSuffix)
}

func isTemporary(entry fs.DirEntry) bool {
	return strings.HasSuffix(entry.Name(), disk.TempSuffix) || unixsocket.IsUnfinished(entry)
}

// exists reports whether path exists.
func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// dirLock is the locked file of a data directory.
type dirLock struct{ *os.File }

// Close releases the lock. Closing the file is not enough: a child process that has been forked but
// has not called exec yet shares the open file, and would keep the lock held.
func (l *dirLock) Close() error {
	unlockErr := syscall.Flock(int(l.Fd()), syscall.LOCK_UN)
	return errors.Join(unlockErr, l.File.Close())
}

// lockDir locks the directory until the lock is closed or the process exits. Every use of a data
// directory starts here, so this is where another program's directory is refused.
func lockDir(dir Dir) (*dirLock, error) {
	if err := dir.own(); err != nil {
		return nil, err
	}

	file, err := disk.OpenFile(dir.Lock(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		defer file.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: data directory %s is in use by another process%s",
				ErrLocked, dir, lockOwner(file)+dir.socketHint())
		}
		return nil, fmt.Errorf("lock data directory %s: %w", dir, err)
	}

	// The process ID is used only in error messages. Ignore write errors, so that a member can start
	// on a full disk.
	if err := file.Truncate(0); err == nil {
		_, _ = file.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}

	// A socket file remains if a server crashed, or if the directory is a copy. This process has the
	// lock, so no other server is using the socket.
	for _, path := range []string{dir.Socket(), dir.DashboardSocket()} {
		if isSocket(path) {
			_ = os.Remove(path)
		}
	}
	return &dirLock{file}, nil
}

// InUse reports whether a process holds the lock of a data directory. It changes nothing, and is
// cheap enough to poll.
func InUse(dir string) bool {
	file, err := os.Open(Dir(dir).Lock())
	if err != nil {
		// Only a missing lock file shows that the directory is free. After any other error, such as
		// a lack of file descriptors, report it as in use, so that the caller does not try to take
		// it over.
		return !errors.Is(err, fs.ErrNotExist)
	}

	lock := &dirLock{file}
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	_ = lock.Close() // nothing was written
	return errors.Is(err, syscall.EWOULDBLOCK)
}

// lockOwner returns " (pid N)" for the process ID in the lock file, or "" if the file has none.
func lockOwner(file *os.File) string {
	text, err := io.ReadAll(io.LimitReader(file, 32))
	if err != nil {
		return ""
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return ""
	}
	return fmt.Sprintf(" (pid %d)", pid)
}

// maxDivergenceBytes is the size limit of the divergence marker's text in bytes.
const maxDivergenceBytes = 4096

// MarkDiverged durably records that the state in dir differs from the cluster's. A server refuses
// to start from a marked directory. text describes the difference. The caller must hold the
// directory's lock, for example through an open Store.
func MarkDiverged(dir, text string) error {
	text = text[:min(len(text), maxDivergenceBytes)]
	if err := disk.WriteDurably(Dir(dir).Diverged(), []byte(text+"\n")); err != nil {
		return fmt.Errorf("mark the state as diverged: %w", err)
	}
	return nil
}

// Divergence reports whether dir is marked as diverged, and returns the text that was passed to
// MarkDiverged.
func Divergence(dir string) (string, bool, error) {
	file, err := os.Open(Dir(dir).Diverged())
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	if err != nil {
		return "", false, fmt.Errorf("open the divergence marker: %w", err)
	}
	defer file.Close()

	text, err := io.ReadAll(io.LimitReader(file, maxDivergenceBytes))
	if err != nil {
		return "", true, fmt.Errorf("read the divergence marker: %w", err)
	}
	return strings.TrimSpace(string(text)), true, nil
}
