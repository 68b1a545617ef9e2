package logarchive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// A log archive, or segment, is an object that holds a range of Raft log entries. A timeline is the
// history of a cluster from its creation, or from a restore, to the next restore.
//
// A Chain reads log archives one after another, as a restore needs them to replay the log. The
// archives may overlap, and the archiver that writes them may merge and remove them meanwhile
// (doc.go), so the chain chooses each archive only when it needs it:
//
//  1. candidates lists the archives that contain the next entry.
//  2. next reads and verifies the one that extends furthest, or another if that fails.
//  3. join checks that it continues the entries read so far, and drops those that overlap.

var (
	// ErrGap means that entries are missing between two archives.
	ErrGap = errors.New("entries of the log are missing")
	// ErrDiverged means that two archives have different entries at the same index, so they belong
	// to different histories.
	ErrDiverged = errors.New("the archives belong to different histories")
)

// Chain reads the entries after a full backup, in order, from the log archives of one timeline.
//
// Invariant: it returns entries only from archives that it has read and verified completely. It
// returns each entry once, with consecutive indexes and nondecreasing terms. Where consecutive
// archives overlap, it checks that their entries are equal.
type Chain struct {
	bucket   bucket.Bucket
	keys     archive.Keys
	segments []Segment         // the timeline's log archives, as last listed
	at       Link              // the end of the entries read so far
	sums     map[uint64]uint64 // entry checksums of the last archive read, by index
}

// NewChain returns a Chain that starts after full, the end of a full backup. The segments must
// belong to its timeline, and may be in any order.
func NewChain(b bucket.Bucket, segments []Segment, full Link, keys archive.Keys) *Chain {
	return &Chain{bucket: b, keys: keys, segments: segments, at: full}
}

// Next reads the next archive, and returns its manifest and the entries that have not been returned
// before. The caller may retain them. Next returns io.EOF at the end of the chain.
//
// It returns ErrGap if later archives exist but none has the next entry. ErrDiverged, or an error
// of package archive, means that the next archive cannot be trusted and no other can replace it.
func (c *Chain) Next(ctx context.Context) (entries []Entry, m archive.Manifest, err error) {
	err = retryIfMissing(func() error {
		entries, m, err = c.next(ctx)
		if errors.Is(err, ErrGap) {
			// A listing during a merge can miss both the old archives and the new one.
			if listErr := c.refresh(ctx); listErr == nil {
				entries, m, err = c.next(ctx)
			}
		}
		if errors.Is(err, bucket.ErrNotFound) {
			err = errors.Join(err, c.refresh(ctx))
		}
		return err
	})
	return entries, m, err
}

// refresh lists the archives again, because one may have been merged into a larger archive and
// removed.
func (c *Chain) refresh(ctx context.Context) error {
	name := c.segments[0].archive // all segments have the same cluster and timeline
	lines, err := List(ctx, c.bucket, name.ClusterID)
	for i := range lines {
		if lines[i].Timeline == name.Timeline {
			c.segments = lines[i].Segments
		}
	}
	return err
}

// next is one attempt of Next, with the current listing.
func (c *Chain) next(ctx context.Context) ([]Entry, archive.Manifest, error) {
	candidates := c.candidates()
	if len(candidates) == 0 {
		return nil, archive.Manifest{}, c.end()
	}

	var failures error
	for _, segment := range candidates {
		manifest, entries, err := readSegment(ctx, c.bucket, segment, c.keys)
		if ctx.Err() != nil {
			return nil, manifest, ctx.Err()
		}
		if err != nil { // another archive may have the same entries
			failures = errors.Join(failures, err)
			continue
		}

		fresh, err := c.join(ctx, manifest, entries)
		if err != nil {
			return nil, manifest, fmt.Errorf("%s: %w", segment.Name, err)
		}
		return fresh, manifest, nil
	}
	return nil, archive.Manifest{}, failures
}

// candidates returns the archives that contain the next entry, starting with the one that extends
// furthest.
func (c *Chain) candidates() (list []Segment) {
	for _, s := range c.segments {
		if s.First <= c.at.Index+1 && s.Last > c.at.Index {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b Segment) int {
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(b.First, a.First))
	})
	return list
}

// end returns the error for a chain that no archive continues: ErrGap if there are later archives,
// and otherwise io.EOF.
func (c *Chain) end() error {
	var next uint64 // the first archived index after the chain, or 0
	for _, s := range c.segments {
		if s.First <= c.at.Index {
			continue
		}
		if next == 0 || s.First < next {
			next = s.First
		}
	}
	if next == 0 {
		return io.EOF
	}
	return fmt.Errorf("%w: %d to %d", ErrGap, c.at.Index+1, next-1)
}

// join checks a verified archive against the entries read before, advances the chain, and returns
// the archive's new entries.
func (c *Chain) join(ctx context.Context, m archive.Manifest, entries []Entry) ([]Entry, error) {
	if m.PrevIndex == c.at.Index {
		if err := c.checkPredecessor(ctx, m); err != nil {
			return nil, err
		}
	}

	fresh := entries
	for len(fresh) > 0 && fresh[0].Index <= c.at.Index {
		if c.contradicts(fresh[0]) {
			return nil, fmt.Errorf("%w: entry %d differs from the previous archive",
				ErrDiverged, fresh[0].Index)
		}
		fresh = fresh[1:]
	}

	c.sums = make(map[uint64]uint64, len(entries))
	for _, e := range entries {
		c.sums[e.Index] = sum(e)
		if e.Index > c.at.Index {
			c.at.advance(e)
		}
	}
	c.at.SHA256 = m.Body.PlainSHA256
	return fresh, nil
}

// contradicts reports whether an entry that the chain has already passed differs from what the
// chain knows: the entries of the previous archive, and the term at its end.
func (c *Chain) contradicts(e Entry) bool {
	if known, ok := c.sums[e.Index]; ok && known != sum(e) {
		return true
	}
	return e.Index == c.at.Index && c.at.Term != 0 && e.Term != c.at.Term
}

// checkPredecessor checks that the predecessor named in m matches the end of the chain.
func (c *Chain) checkPredecessor(ctx context.Context, m archive.Manifest) error {
	termsKnown := c.at.Term != 0 && m.PrevTerm != 0
	if termsKnown && m.PrevTerm != c.at.Term {
		return fmt.Errorf("%w: it follows an entry %d of term %d, not of term %d",
			ErrDiverged, m.PrevIndex, m.PrevTerm, c.at.Term)
	}

	digestsKnown := m.PrevSHA256 != "" && c.at.SHA256 != "" // empty after a full backup
	if !digestsKnown || m.PrevSHA256 == c.at.SHA256 {
		return nil
	}

	// The digests differ, but archives overlap: the predecessor that m names may be another archive
	// that ends with the same entry as the one that the chain has read.
	for _, segment := range c.segments {
		if segment.Last != m.PrevIndex {
			continue
		}
		other, err := ReadManifest(ctx, c.bucket, segment.Name, c.keys)
		if err == nil && other.Body.PlainSHA256 == m.PrevSHA256 {
			return nil
		}
	}
	return fmt.Errorf(
		"%w: it follows an archive with the digest %.12s…, which is not the previous archive",
		ErrDiverged, m.PrevSHA256)
}
