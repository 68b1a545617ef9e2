package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// MarkOwned durably declares dir a data directory, whatever it contains. It is for a directory that
// the caller has just created, and fills before it calls Open.
func MarkOwned(dir string) error {
	f, err := disk.OpenFile(Dir(dir).path(tagName), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("mark the data directory: %w", disk.NoSpace(err))
	}
	return errors.Join(f.Close(), disk.Sync(dir))
}

// own makes d a data directory, unless it is one already. It returns ErrNotEmpty, and changes
// nothing, if one of Rowlock's names belongs to another program.
//
// Invariant: the tag is durable before any other name is created. It is empty, so it appears
// atomically, and whatever a killed first start leaves behind is known to be Rowlock's.
func (d Dir) own() error {
	found, err := d.existingNames() // before the tag is read, because another process may be starting
	if err != nil {
		return fmt.Errorf("read the data directory: %w", err)
	}
	if tag, err := os.Lstat(d.path(tagName)); err == nil && tag.Mode().IsRegular() && tag.Size() == 0 {
		return nil
	}
	if len(found) == 0 {
		return MarkOwned(string(d))
	}
	ours, err := d.recognize(found)
	if err != nil {
		return err
	}
	if !ours {
		return fmt.Errorf("%w: %s has no Rowlock identity, but contains %s, which Rowlock would overwrite or delete: use another directory, "+
			"such as a new subdirectory", ErrNotEmpty, d, strings.Join(found, ", "))
	}
	_ = MarkOwned(string(d)) // a member must start on a full disk, and the directory will be recognized again
	return nil
}

// existingNames returns those of Rowlock's names that exist in d.
func (d Dir) existingNames() (found []string, err error) {
	for _, name := range usedNames() { // the file system decides whether case matters
		if _, err := os.Lstat(d.path(name)); err == nil {
			found = append(found, name)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	asides, err := fs.Glob(os.DirFS(string(d)), asidePattern)
	return append(found, asides...), err
}

// recognize reports whether Rowlock wrote a directory that has the found names but no tag, as
// versions before 0.6.0 did.
func (d Dir) recognize(found []string) (bool, error) {
	_, identified, err := LoadIdentity(string(d))
	if errors.Is(err, fs.ErrPermission) {
		return false, err
	}
	return identified || isRestoreMarker(d.Restoring()) || isRestoreMarker(d.Restoring()+disk.New) ||
		d.hasOnlyLeftovers(found) || isStateFile(d.State()), nil
}

func isRestoreMarker(path string) bool {
	text, ok := readSmallFile(path)
	return ok && restoreCluster(text) != ""
}

var (
	lockContent  = regexp.MustCompile(`^(\d+\n)?$`)
	leftoverPath = regexp.MustCompile(`^(\.|create\d+(/new\.db)?|image\d+)$`)
)

// hasOnlyLeftovers reports whether the found names are exactly what a first start or a restore
// leaves before it has written a state file: the lock with a process ID, and Incoming with the
// unfinished state file. A lock alone could be any program's.
func (d Dir) hasOnlyLeftovers(found []string) bool {
	found = slices.DeleteFunc(slices.Clone(found), func(name string) bool { return name == restoringName+disk.New })
	if !slices.Equal(found, []string{lockName, incomingName}) {
		return false
	}
	if pid, ok := readSmallFile(d.Lock()); !ok || !lockContent.Match(pid) {
		return false
	}
	if info, err := os.Lstat(d.Incoming()); err != nil || !info.IsDir() {
		return false
	}
	return fs.WalkDir(os.DirFS(d.Incoming()), ".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && !leftoverPath.MatchString(path) {
			return ErrNotEmpty
		}
		return err
	}) == nil
}

// readSmallFile returns the content of a regular file that is no larger than a marker.
func readSmallFile(path string) (content []byte, ok bool) {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxIdentity {
		return nil, false
	}
	content, err := os.ReadFile(path)
	return content, err == nil
}

// isStateFile reports whether path is an intact state file. It does not write to the file.
func isStateFile(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	db, _, err := openState(path, &bbolt.Options{ReadOnly: true, Timeout: time.Millisecond})
	return err == nil && db.Close() == nil
}
