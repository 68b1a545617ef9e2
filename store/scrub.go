package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
)

// A scrub reads stored data only to verify it. It makes one pass, keeps one value in memory at a
// time, and stops at the first damage. It reads the disk, not the cache; see disk.Uncached.

// ScrubOptions limit the cost of a scrub.
type ScrubOptions struct {
	// Pacer throttles the scrub like the copy of a backup. It may be nil.
	Pacer *disk.Pacer
	// Abort is called between reads, and ends the scrub by returning an error. It may be nil.
	Abort func() error
}

// scrubStep is the number of bytes that a scrub reads between two checks of its limits.
const scrubStep = 1 << 20

// scrubPace applies ScrubOptions to one scrub.
type scrubPace struct {
	ScrubOptions
	ctx     context.Context
	giveWay func() error // like Abort, for the store's own reasons; may be nil
	unpaid  int          // bytes read since the last check
}

// read accounts for size bytes, and waits if the scrub is ahead of its rate.
func (p *scrubPace) read(size int) error {
	p.unpaid += size
	if p.unpaid < scrubStep {
		return nil
	}
	cost := p.unpaid / spoolSpeed
	p.unpaid = 0

	for _, check := range []func() error{p.Abort, p.giveWay} {
		if check == nil {
			continue
		}
		if err := check(); err != nil {
			return err
		}
	}
	return p.Pacer.Wait(p.ctx, cost)
}

// Scrub verifies every page, digest and checksum of the last commit, while later commits continue.
// They cannot reuse the pages that they free until Scrub returns. It returns ErrCorrupt if the file
// is damaged or missing.
func (s *Store) Scrub(ctx context.Context, o ScrubOptions) error {
	view, file, commit, err := s.openLastCommit()
	if err != nil {
		return fmt.Errorf("%s: %w", stateName, err)
	}
	defer view.Close()
	defer file.Close()

	pace := &scrubPace{ScrubOptions: o, ctx: ctx, giveWay: s.checkBlocksCommit}
	found, err := verifyCommit(commit, pace)
	if err == nil && found.Index != view.position.Index {
		err = fmt.Errorf("%w: it was replaced by a file at entry %d", ErrCorrupt, found.Index)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", stateName, err)
	}
	return nil
}

// maxCommitWait is how long a commit may take before a scrub assumes that it is in the way.
const maxCommitWait = time.Second

var errScrubBlocksCommit = errors.New("the scrub gave way to a checkpoint that must enlarge the file")

// checkBlocksCommit returns an error if a commit may be waiting for the scrub. A file that outgrows
// its mapping is mapped again, for which bbolt waits until all views are closed.
func (s *Store) checkBlocksCommit() error {
	began := s.commitBegan.Load()
	waits := began != nil && s.options.Now().Sub(*began) > maxCommitWait
	if waits && s.Bytes() >= uint64(s.options.reserve()/2) {
		return errScrubBlocksCommit
	}
	return nil
}

// openLastCommit opens the state file by its path, as the next start will. The view keeps the
// commit's pages from being reused.
func (s *Store) openLastCommit() (_ *View, _ *disk.Uncached, _ pages.Commit, err error) {
	s.commit.Lock()
	defer s.commit.Unlock()

	file, commit, err := openCommit(s.dir.State())
	if err != nil {
		return nil, nil, commit, err
	}
	view, err := s.View()
	if err != nil {
		return nil, nil, commit, errors.Join(err, file.Close())
	}
	return view, file, commit, nil
}

// openCommit opens a bbolt file that must exist, and returns its last commit.
func openCommit(path string) (*disk.Uncached, pages.Commit, error) {
	file, err := disk.OpenUncached(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: the file is missing", ErrCorrupt)
	}
	if err != nil {
		return nil, pages.Commit{}, err
	}

	commit, err := pages.LastCommit(file)
	if err != nil {
		return nil, commit, errors.Join(err, file.Close())
	}
	return file, commit, nil
}

// Verify is like Store.Scrub for the image. It must be called before Read.
func (i *Image) Verify(ctx context.Context, o ScrubOptions) error {
	commit, err := pages.LastCommit(i.file)
	if err == nil {
		_, err = verifyCommit(commit, &scrubPace{ScrubOptions: o, ctx: ctx})
	}
	return err
}

// verifyCommit verifies one commit of a state file, and returns its position without the epochs.
func verifyCommit(commit pages.Commit, pace *scrubPace) (Position, error) {
	v := &verifier{digests: digests{}, meta: metaValues{}, pace: pace}
	if err := commit.Check(v); err != nil {
		return Position{}, err
	}
	if err := v.digests.compare(v.meta); err != nil {
		return Position{}, err
	}
	return decodePosition(v.meta.Get(keyPosition))
}

// verifier is a pages.Visitor that checks the checksums of each value.
type verifier struct {
	digests digests
	meta    metaValues
	pace    *scrubPace
}

func (v *verifier) Bucket(name string) (int, error) {
	_, err := v.digests.Bucket(name)
	return math.MaxInt, err
}

func (v *verifier) Leaf(bucket string, key, value []byte, size int) error {
	v.digests[bucket].add(key, value)
	if bucket == bucketMeta {
		v.meta[string(key)] = slices.Clone(value)
	}
	if err := verifyValue(bucket, key, value); err != nil {
		return err
	}
	return v.pace.read(len(key) + size)
}

// metaValues is a copy of a small bucket, such as the meta bucket.
type metaValues map[string][]byte

func (m metaValues) Get(key []byte) []byte { return m[string(key)] }

// bucketCopy is a pages.Visitor that reads only one bucket.
type bucketCopy struct {
	name string
	to   metaValues
}

func (c bucketCopy) Bucket(name string) (int, error) {
	if name != c.name {
		return 0, pages.ErrSkipBucket
	}
	return math.MaxInt, nil
}

func (c bucketCopy) Leaf(_ string, key, value []byte, _ int) error {
	c.to[string(key)] = slices.Clone(value)
	return nil
}

// StoredPosition returns the position of the state file in dir, without the epochs. It reads so
// little that it usually succeeds on a damaged file.
func StoredPosition(dir string) (Position, error) {
	file, commit, err := openCommit(Dir(dir).State())
	if err != nil {
		return Position{}, err
	}
	defer file.Close()

	meta := metaValues{}
	if err := commit.Check(bucketCopy{bucketMeta, meta}); err != nil {
		return Position{}, err
	}
	return decodePosition(meta.Get(keyPosition))
}

// Scrub verifies the log's entries and the files that hold them, while the log remains in use. It
// returns ErrCorrupt if they are damaged or missing.
func (l *LogStore) Scrub(ctx context.Context, o ScrubOptions) error {
	get := l.GetLog // bbolt reads entries from its mapping, and so from the cache
	if l.segments != nil {
		scrubber := l.segments.Scrubber()
		defer scrubber.Close()
		get = func(index uint64, entry *raft.Log) error { return getRecord(scrubber.Read, index, entry) }

		l.writeMu.Lock()
		err := l.segments.CheckFiles()
		l.writeMu.Unlock()
		if err != nil {
			return err
		}
	}

	first, firstErr := l.FirstIndex()
	last, lastErr := l.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return err
	}

	pace := &scrubPace{ScrubOptions: o, ctx: ctx}
	for index := max(first, 1); index <= last; index++ {
		var entry raft.Log
		err := get(index, &entry)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) { // it may have been deleted since
			return err
		}
		if err := pace.read(int(logSize(&entry))); err != nil {
			return err
		}
	}
	return nil
}

// ScrubVotes verifies the stored term and vote. It returns ErrCorrupt if they are damaged or missing.
func (l *LogStore) ScrubVotes() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()

	file, commit, err := openCommit(l.dir.Log())
	if err != nil {
		return fmt.Errorf("%s: %w", logName, err)
	}
	defer file.Close()

	stored := metaValues{}
	if err := commit.Check(bucketCopy{bucketConf, stored}); err != nil {
		return fmt.Errorf("%s: %w", logName, err)
	}
	for key := range l.conf {
		value, found := stored[key]
		_, err := unframe(bucketConf, []byte(key), value)
		if !found {
			err = corrupt(bucketConf, []byte(key), "the value is missing")
		}
		if err != nil {
			return fmt.Errorf("%s: %w", logName, err)
		}
	}
	return nil
}

// ScrubStoppedLog verifies the log and the votes of a stopped member, and returns the index of the
// first entry, or 0 if there is none. The caller must hold the directory's lock.
func ScrubStoppedLog(ctx context.Context, dir string) (first uint64, err error) {
	l, err := readLogFiles(Dir(dir))
	if l != nil {
		defer func() { err = errors.Join(err, l.closeFiles()) }()
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return 0, err
	}

	if err := errors.Join(l.ScrubVotes(), l.Scrub(ctx, ScrubOptions{})); err != nil {
		return 0, err
	}
	return l.FirstIndex()
}
