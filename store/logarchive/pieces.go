package logarchive

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/base/bucket"
)

const (
	// Consecutive small archives are merged when they total smallBytes before compression, or when
	// there are MaxPieces of them.
	smallBytes = 1 << 20
	// MaxPieces is the number of archives that a quiet cluster writes before it merges them: ten
	// minutes' worth by default.
	MaxPieces = 120
	// discarders is the number of merged archives that are removed concurrently.
	discarders = 8
)

// Pieces holds the small archives at the end of a chain until they are merged. Merging keeps the
// number of objects low. A merged archive is never merged again, so each entry is written at most
// twice, which bounds the size of a bucket that keeps deleted objects.
//
// The entries are kept in memory, because the log may be compacted before the merge. The zero value
// has no archives.
type Pieces struct {
	base    Link // the end of the chain before the first small archive
	names   []string
	entries []Entry
	size    int
}

// Collect is like Shipper.Collect. If a merge is due, the batch starts with the entries of the
// small archives. end must be the end of the last batch that was passed to Written.
//
// A merged archive must also have new entries. Otherwise two archives would end at the same entry,
// and another leader could link its next archive to the digest of the one that is about to be
// removed.
func (p *Pieces) Collect(ctx context.Context, s *Shipper, end Link) (*Batch, error) {
	if p.size < smallBytes && len(p.names) < MaxPieces {
		return s.Collect(ctx, end)
	}
	b, err := NewBatch(p.base, s.Options)
	if err != nil {
		return nil, err
	}
	b.merges = p.names
	for _, e := range p.entries {
		if err := b.Add(e); err != nil {
			return nil, err
		}
	}
	return b, s.Log(ctx, end, batchBytes, b.Add)
}

// Written records that b is stored under the given name. It returns the archives that b has made
// redundant.
func (p *Pieces) Written(b *Batch, name string) (redundant []string) {
	if b.merges != nil || b.size >= smallBytes {
		*p = Pieces{}
		return b.merges
	}
	if len(p.names) == 0 {
		p.base = b.base
	}
	p.names = append(p.names, name)
	p.entries = append(p.entries, b.entries...)
	p.size += b.size
	return nil
}

// Discard removes redundant archives. It tries all of them, and returns the first error.
func Discard(ctx context.Context, b bucket.Bucket, names []string) error {
	var group errgroup.Group
	group.SetLimit(discarders)
	for _, name := range names {
		group.Go(func() error { return bucket.Discard(ctx, b, name) })
	}
	return group.Wait()
}
