package store

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"syscall"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// An image is a complete copy of a state file, such as a snapshot from the leader or the state in a
// backup. It replaces a member's state in three steps:
//
//  1. CreateImage or ReceiveImage puts it in a temporary file in the data directory.
//  2. PrepareImage verifies it.
//  3. Store.Replace renames it over the state file.
//
// An online restore replaces the state of a running cluster through a log entry. Its image must
// survive a restart until its log entry is applied. AdoptImage therefore stages it in Dir.Images,
// under a name made from its SHA-256 digest.

// CreateImage creates an empty temporary file in the data directory, to hold an image. Open removes
// any such files that remain.
func (s *Store) CreateImage() (*os.File, error) { return CreateStateCopy(string(s.dir)) }

// CreateStateCopy is like Store.CreateImage for a data directory whose lock the caller holds.
func CreateStateCopy(dir string) (*os.File, error) {
	f, err := disk.CreateTemp(Dir(dir).Incoming(), "image")
	if err != nil {
		return nil, fmt.Errorf("create image: %w", disk.NoSpace(err))
	}
	return f, nil
}

// PrepareImage verifies every page and checksum of a received image, syncs it, and returns its
// position: the last log entry that the image includes. It does not modify the file.
func PrepareImage(path string) (Position, error) {
	db, position, err := openState(path, readOnlyOptions())
	if err != nil {
		return Position{}, err
	}

	err = guard(func() error { return db.View(verify) })
	if err = errors.Join(err, db.Close()); err != nil {
		return Position{}, fmt.Errorf("%s: %w", path, err)
	}
	return position, disk.Sync(path)
}

// verify checks every checksum of a state file, and that each task has its payload.
func verify(tx *bbolt.Tx) error {
	for _, name := range append(dataBuckets(), bucketMeta) {
		bucket := tx.Bucket([]byte(name))
		if bucket == nil { // no record of this kind has been written
			continue
		}

		err := forEach(bucket, passValues, func(key, value []byte) error {
			if name == bucketTask {
				return verifyTask(tx, key, value)
			}
			return verifyValue(name, key, value)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// verifyValue checks the checksums that one value of a state file contains.
func verifyValue(bucket string, key, value []byte) (err error) {
	switch bucket {
	case bucketTask:
		stored, err := decodeTaskValue(key, value)
		inPayloadBucket := stored.outside // such a payload is not part of this value
		if err != nil || inPayloadBucket {
			return err
		}
		return checkPayload(bucketTask, key, stored.payload, stored.payloadCRC)
	case bucketHistory:
		return verifyChunk(key, value)
	case bucketHistoryID:
		_, err = decodeIndex(key, value)
	default:
		_, err = unframe(bucket, key, value)
	}
	return err
}

// verifyTask checks the record of a live task and its payload, which may be in the payload bucket.
func verifyTask(tx *bbolt.Tx, key, value []byte) error {
	stored, err := decodeTaskValue(key, value)
	if err != nil {
		return err
	}
	_, err = stored.verifiedPayload(tx, key)
	return err
}

// verifyChunk checks a chunk of the history and the payload of each of its tasks.
func verifyChunk(key, value []byte) error {
	c, err := decodeChunk(key, value)
	if err != nil {
		return err
	}
	for i := range c.count() {
		if _, err := c.payload(i); err != nil {
			return err
		}
	}
	return nil
}

// Replace atomically replaces the state file with the prepared image at path. A crash leaves either
// the complete old state or the complete new one. Open views of the old state remain valid, and
// keep its file open until they are closed.
//
// An error before the rename leaves the store unchanged. If the directory cannot be synced after
// the rename, it is unknown which file would survive a crash. All later commits then fail, and the
// process must exit.
func (s *Store) Replace(path string) error {
	s.commit.Lock()
	defer s.commit.Unlock()
	if s.failed != nil {
		return s.failed
	}
	if _, err := s.current(); err != nil {
		return err
	}
	stopWatchdog := s.options.Watchdog.Start("replace state file")
	defer stopWatchdog()

	// The image is opened and synced first, while a failure can still leave the store unchanged.
	image, position, trims, err := s.openFile(path)
	if err != nil {
		return fmt.Errorf("replace state file: %w", err)
	}
	if err := disk.Sync(path); err != nil {
		image.retire()
		return fmt.Errorf("replace state file: %w", err)
	}
	if err := os.Rename(path, s.dir.State()); err != nil {
		image.retire()
		return fmt.Errorf("replace state file: %w", err)
	}

	s.trims = trims
	s.mu.Lock()
	s.handle.retire()
	s.handle = image
	s.position = position
	s.mu.Unlock()

	if err := disk.Sync(filepath.Dir(s.dir.State())); err != nil {
		s.failed = fmt.Errorf("replace state file: %w", err)
		return s.failed
	}
	return nil
}

// ErrNoImage means that no staged image has the requested digest.
var ErrNoImage = errors.New("no such image")

// imageName returns the file name of the staged image with the given SHA-256 digest.
func imageName(sum [sha256.Size]byte) string { return hex.EncodeToString(sum[:]) + ".db" }

// imageNames matches the results of imageName.
var imageNames = regexp.MustCompile(`^[0-9a-f]{64}\.db$`)

// ReceiveImage copies a state file with a known size and digest into a file from CreateImage, and
// syncs it. It removes the file after an error. It returns ErrCorrupt if the size or digest does
// not match, and ErrNoSpace if the disk is full.
func (s *Store) ReceiveImage(
	sum [sha256.Size]byte,
	size uint64,
	from io.Reader,
) (path string, err error) {
	file, err := s.CreateImage()
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(file.Name()))
		}
	}()

	err = copyAnnouncedImage(file, from, sum, size)
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return "", fmt.Errorf("receive state file: %w", disk.NoSpace(err))
	}
	return file.Name(), nil
}

// copyAnnouncedImage copies an image, and returns ErrCorrupt unless it has the given digest and
// size.
func copyAnnouncedImage(to io.Writer, from io.Reader, sum [sha256.Size]byte, size uint64) error {
	// One byte more than announced is enough to detect an image that is too long.
	limit := int64(min(size, math.MaxInt64-1)) + 1
	hash := sha256.New()
	copied, err := io.Copy(io.MultiWriter(to, hash), io.LimitReader(from, limit))
	if err != nil {
		return err
	}

	if uint64(copied) != size {
		return fmt.Errorf("%w: received %d bytes of the state file, but %d were announced",
			ErrCorrupt, copied, size)
	}
	if received := hash.Sum(nil); [sha256.Size]byte(received) != sum {
		return fmt.Errorf(
			"%w: the received state file differs from the one announced: its SHA-256 is %x, not %x",
			ErrCorrupt, received, sum)
	}
	return nil
}

// AdoptImage stages a file from CreateImage by moving it to Dir.Images, where it survives a
// restart. The file must already be synced and have the digest sum.
func (s *Store) AdoptImage(sum [sha256.Size]byte, path string) error {
	if err := disk.MkdirAll(s.dir.Images()); err != nil {
		return fmt.Errorf("keep image: %w", disk.NoSpace(err))
	}
	if err := disk.Sync(string(s.dir)); err != nil {
		return err
	}
	return disk.MoveDurably(path, filepath.Join(s.dir.Images(), imageName(sum)))
}

// KeptImage returns the path of the staged image with the digest sum, or ErrNoImage if there is
// none.
func (s *Store) KeptImage(sum [sha256.Size]byte) (string, error) {
	path := filepath.Join(s.dir.Images(), imageName(sum))
	present, err := exists(path)
	if err == nil && !present {
		err = fmt.Errorf("%w: %s", ErrNoImage, path)
	}
	return path, err
}

// DropImages removes all staged images. The caller must ensure that no unapplied log entry refers
// to one.
func (s *Store) DropImages() error {
	isImage := func(entry fs.DirEntry) bool { return imageNames.MatchString(entry.Name()) }
	removed, err := disk.RemoveNamed(s.dir.Images(), isImage)
	if err != nil && !errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("remove images: %w", err)
	}
	if removed > 0 {
		_ = syscall.Rmdir(s.dir.Images()) // fails if the directory has other files
	}
	return nil
}
