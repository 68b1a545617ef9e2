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
//
// In between, Fill installs the state file, which the caller has written to a file from CreateImage
// and passed through PrepareRestore (restore.go).
type Claim struct {
	Dir  Dir
	lock *dirLock

	// What an earlier restore has left in the directory, as the ID of the cluster that it created.
	// At most one is set.
	unfinished string // the restore was interrupted
	finished   string // the restore completed, but no member has been started from the directory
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
	unfinished := map[string]bool{} // by cluster ID
	for _, dir := range dirs {
		c, err := claim(Dir(dir))
		if err != nil {
			return nil, abandonClaims(claims, err)
		}
		claims = append(claims, c)
		unfinished[c.unfinished] = true
	}

	for _, c := range claims {
		if c.finished != "" && !unfinished[c.finished] {
			err := fmt.Errorf(
				"%w: %s holds the state of cluster %s: restore into another directory, or remove this one",
				ErrNotEmpty, c.Dir, c.finished)
			return nil, abandonClaims(claims, err)
		}
	}
	return claims, nil
}

// abandonClaims closes claims after the failure err, and returns err joined with their errors.
func abandonClaims(claims []*Claim, err error) error {
	for _, c := range claims {
		err = errors.Join(err, c.Close())
	}
	return err
}

// claim creates and locks one directory, and inspects its contents.
func claim(dir Dir) (*Claim, error) {
	if err := dir.create(); err != nil {
		return nil, err
	}

	// Locking creates the lock file and ROWLOCK.TAG, which marks the directory as Rowlock's. A
	// directory that has none of Rowlock's files is inspected before that, so that a refusal leaves
	// it unchanged.
	ownNames, err := dir.existingNames()
	if err == nil && len(ownNames) == 0 {
		unlocked := &Claim{Dir: dir}
		if err := unlocked.inspect(); err != nil {
			return nil, err
		}
	}

	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	c := &Claim{Dir: dir, lock: lock}
	if err := c.inspect(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := dir.cleanIncoming(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return c, nil
}

// inspect sets c.unfinished or c.finished from the directory's contents. It returns ErrNotEmpty if
// the directory has files that a restore cannot have left.
func (c *Claim) inspect() error {
	clusterID, marked, err := Unfinished(string(c.Dir))
	if err != nil {
		return err
	}
	if marked {
		c.unfinished = clusterID
		return nil
	}

	hasState, hasIdentity, err := c.restoredFiles()
	if err != nil {
		return err
	}
	if !hasState && !hasIdentity {
		return nil
	}

	// A completed restore leaves both files, and an identity that names the cluster.
	identity, found, err := LoadIdentity(string(c.Dir))
	namesCluster := err == nil && found && identity.ClusterID != ""
	if !hasState || !namesCluster {
		return fmt.Errorf(
			"%w: %s has a member's files: restore into another directory, or empty this one",
			ErrNotEmpty, c.Dir)
	}
	c.finished = identity.ClusterID
	return nil
}

// restoredFiles reports which of the two files that a restore writes are in the directory. It
// returns ErrNotEmpty if the directory has a file that a restore cannot have left, such as a log.
func (c *Claim) restoredFiles() (hasState, hasIdentity bool, err error) {
	entries, err := os.ReadDir(string(c.Dir))
	if err != nil {
		return false, false, fmt.Errorf("read the data directory: %w", err)
	}

	for _, entry := range entries {
		switch filepath.Join(string(c.Dir), entry.Name()) {
		case c.Dir.State():
			hasState = true
		case c.Dir.Identity():
			hasIdentity = true
		case c.Dir.path(tagName), c.Dir.Lock(), c.Dir.Incoming():
			// The claim itself creates these.
		case c.Dir.Restoring() + disk.New:
			// A restore crashed while writing its marker.
		case c.Dir.path("lost+found"):
			// The directory is a mount point.
		default:
			return false, false, fmt.Errorf(
				"%w: %s has %s: restore into another directory, or empty this one",
				ErrNotEmpty, c.Dir, entry.Name())
		}
	}
	return hasState, hasIdentity, nil
}

// CreateImage creates an empty temporary file in the directory, to receive the state file.
func (c *Claim) CreateImage() (*os.File, error) { return CreateStateCopy(string(c.Dir)) }

// Begin durably marks the directory as being restored, and then removes the files of any earlier
// attempt.
func (c *Claim) Begin(clusterID string) error {
	marker, err := json.Marshal(restoringFile{ClusterID: clusterID})
	if err != nil {
		return fmt.Errorf("mark the restore as started: %w", err)
	}
	if err := disk.WriteDurably(c.Dir.Restoring(), append(marker, '\n')); err != nil {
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

// Fill durably moves a prepared state file into the directory and writes the member's identity.
func (c *Claim) Fill(image string, id Identity) error {
	if err := disk.Sync(image); err != nil {
		return err
	}
	if err := disk.MoveDurably(image, c.Dir.State()); err != nil {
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
	marker, err := os.ReadFile(Dir(dir).Restoring())
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	if err != nil {
		return "", true, fmt.Errorf("read the marker of an unfinished restore: %w", err)
	}
	return restoreCluster(marker), true, nil // a damaged marker still counts
}

// restoreCluster returns the cluster ID in the marker of an unfinished restore, or "" if the text
// is not such a marker.
func restoreCluster(marker []byte) string {
	var content restoringFile
	if err := json.Unmarshal(marker, &content); err != nil {
		return ""
	}
	return content.ClusterID
}
