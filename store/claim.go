package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/wal"
)

// ErrNotEmpty means that a directory cannot be restored into or become a data directory, because it
// already contains other data.
var ErrNotEmpty = errors.New("the directory isn't empty")

// Claim is a locked data directory that an offline restore is about to fill.
//
// A restore writes several files, so a crash can leave it incomplete. Begin therefore writes a
// marker, which Finish removes. A server refuses to start from a marked directory (see Unfinished),
// and a repeated restore overwrites it.
type Claim struct {
	Dir  Dir
	lock *dirLock
	// unfinished is the cluster ID of an interrupted restore into the directory. finished is the
	// cluster ID of a completed restore from which no member has been started.
	unfinished, finished string
}

// restoringFile is the content of the marker of an unfinished restore.
type restoringFile struct {
	ClusterID string `json:"cluster_id"`
}

// ClaimForRestore locks data directories for a restore, creating them if necessary. The caller must
// close each Claim.
//
// Each directory must be empty or left over from an interrupted restore. A directory that was
// restored completely, but never started, is accepted only if the same restore is unfinished in
// another of the directories. ClaimForRestore returns ErrNotEmpty for any other contents, and
// ErrLocked if another process is using a directory.
func ClaimForRestore(dirs []string) (claims []*Claim, err error) {
	defer func() {
		if err != nil {
			for _, c := range claims {
				err = errors.Join(err, c.Close())
			}
			claims = nil
		}
	}()
	unfinished := map[string]bool{}
	for _, dir := range dirs {
		c, err := claim(Dir(dir))
		if err != nil {
			return claims, err
		}
		claims = append(claims, c)
		unfinished[c.unfinished] = true
	}
	for _, c := range claims {
		if c.finished != "" && !unfinished[c.finished] {
			return claims, fmt.Errorf("%w: %s holds the state of cluster %s: restore into another directory, or remove this one", ErrNotEmpty, c.Dir, c.finished)
		}
	}
	return claims, nil
}

func claim(d Dir) (*Claim, error) {
	if err := d.create(); err != nil {
		return nil, err
	}
	// A directory that has none of Rowlock's names is refused before the lock and the tag are
	// created in it.
	if found, err := d.existingNames(); err == nil && len(found) == 0 {
		if err := (&Claim{Dir: d}).inspect(); err != nil {
			return nil, err
		}
	}
	lock, err := lockDir(d)
	if err != nil {
		return nil, err
	}
	c := &Claim{Dir: d, lock: lock}
	if err := c.inspect(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := d.cleanIncoming(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return c, nil
}

// inspect sets c.unfinished or c.finished from the directory's contents. It returns ErrNotEmpty if
// a restore cannot have left them.
func (c *Claim) inspect() error {
	mark, marked, err := Unfinished(string(c.Dir))
	if err != nil {
		return err
	}
	if marked {
		c.unfinished = mark
		return nil
	}
	entries, err := os.ReadDir(string(c.Dir))
	if err != nil {
		return fmt.Errorf("read the data directory: %w", err)
	}
	state := false
	identity := false
	for _, e := range entries {
		switch filepath.Join(string(c.Dir), e.Name()) {
		case c.Dir.Restoring() + disk.New: // a restore crashed while writing its marker
		case c.Dir.path(tagName), c.Dir.Lock(), c.Dir.Incoming(), c.Dir.path("lost+found"): // lost+found exists at a mount point
		case c.Dir.path(authName): // Fill sets it anyway
		case c.Dir.State():
			state = true
		case c.Dir.Identity():
			identity = true
		default:
			return fmt.Errorf("%w: %s has %s: restore into another directory, or empty this one", ErrNotEmpty, c.Dir, e.Name())
		}
	}
	if !state && !identity {
		return nil
	}
	id, ok, err := LoadIdentity(string(c.Dir))
	if err != nil || !ok || !state || id.ClusterID == "" {
		return fmt.Errorf("%w: %s has a member's files: restore into another directory, or empty this one", ErrNotEmpty, c.Dir)
	}
	c.finished = id.ClusterID
	return nil
}

// CreateImage creates an empty temporary file in the directory, to receive the state file.
func (c *Claim) CreateImage() (*os.File, error) {
	f, err := disk.CreateTemp(c.Dir.Incoming(), "image")
	if err != nil {
		return nil, fmt.Errorf("create image: %w", disk.NoSpace(err))
	}
	return f, nil
}

// Begin durably marks the directory as being restored, and then removes the files of any earlier
// attempt.
func (c *Claim) Begin(clusterID string) error {
	b, err := json.Marshal(restoringFile{clusterID})
	if err != nil {
		return fmt.Errorf("mark the restore as started: %w", err)
	}
	if err := disk.WriteDurably(c.Dir.Restoring(), append(b, '\n')); err != nil {
		return fmt.Errorf("mark the restore as started: %w", err)
	}
	for _, path := range []string{c.Dir.State(), c.Dir.Identity(), c.Dir.Log(), c.Dir.Diverged()} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the files of an unfinished restore: %w", err)
		}
	}
	if err := wal.Remove(c.Dir.Segments()); err != nil {
		return fmt.Errorf("remove the files of an unfinished restore: %w", err)
	}
	return disk.Sync(string(c.Dir))
}

// Fill durably moves a prepared state file into the directory and writes the member's identity. A
// backup does not say whether its cluster required authentication, so Fill marks the directory as
// requiring it.
func (c *Claim) Fill(image string, id Identity) error {
	if err := disk.Sync(image); err != nil {
		return err
	}
	if err := disk.MoveDurably(image, c.Dir.State()); err != nil {
		return err
	}
	if err := SetAuthRequired(string(c.Dir), true); err != nil {
		return err
	}
	return SaveIdentity(string(c.Dir), id)
}

// Finish durably removes the marker, which allows a member to start from the directory.
func (c *Claim) Finish() error {
	if err := os.Remove(c.Dir.Restoring()); err != nil {
		return fmt.Errorf("mark the restore as finished: %w", err)
	}
	return disk.Sync(string(c.Dir))
}

// Close removes temporary files and unlocks the directory.
func (c *Claim) Close() error { return errors.Join(c.Dir.cleanIncoming(), c.lock.Close()) }

// Unfinished reports whether dir has the marker of an interrupted restore, and returns the ID of
// the cluster that the restore was creating. The ID is empty if the marker is damaged.
func Unfinished(dir string) (clusterID string, marked bool, err error) {
	b, err := os.ReadFile(Dir(dir).Restoring())
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	if err != nil {
		return "", true, fmt.Errorf("read the marker of an unfinished restore: %w", err)
	}
	return restoreCluster(b), true, nil // a damaged marker still counts
}

// restoreCluster returns the cluster ID in the marker of an unfinished restore, or "" if the text
// is not such a marker.
func restoreCluster(marker []byte) string {
	var f restoringFile
	if json.Unmarshal(marker, &f) != nil {
		return ""
	}
	return f.ClusterID
}
