package logarchive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// batchBytes is the approximate uncompressed size limit of a log archive.
const batchBytes = 16 << 20

// Log reads the applied log entries that follow the given Link. It calls take for each entry, in
// order, until the entries total the given number of bytes or the log ends. take may retain the
// data. If take returns an error, Log stops and returns it unchanged.
type Log func(ctx context.Context, behind Link, bytes int, take func(Entry) error) error

// Has reports whether the log contains exactly the entries of the archive that m describes. It
// compares their contents, because another history can have the same indexes and terms.
//
// Has returns ErrGap if the log ends before the archive does. Other errors come from the log.
func (l Log) Has(ctx context.Context, m archive.Manifest) (bool, error) {
	var body digest
	size := int64(0)
	last := m.PrevIndex
	err := l(ctx, Link{Index: m.PrevIndex}, int(min(m.Body.PlainSize, maxSegment)), func(e Entry) error {
		body.add(e)
		size += int64(len(e.Data))
		last = e.Index
		if last == m.Index {
			return io.EOF
		}
		return nil
	})
	switch {
	case errors.Is(err, io.EOF) && last == m.Index:
		return body.sum() == m.Body.PlainSHA256, nil
	case err != nil:
		return false, err
	case size > 0 && size >= m.Body.PlainSize: // the log's entries are larger than the archive
		return false, nil
	}
	return false, fmt.Errorf("%w: the log ends before entry %d", ErrGap, m.Index)
}

// Shipper writes a log to a destination as a chain of archives.
type Shipper struct {
	To      bucket.Bucket
	Options archive.Options
	Log     Log
}

// Object is an archive at a destination.
type Object struct {
	Manifest archive.Manifest
	Size     int64 // in bytes
}

// Collect reads up to one archive's worth of entries after end. The batch may be empty. Errors from
// the log are returned unchanged.
func (s *Shipper) Collect(ctx context.Context, end Link) (*Batch, error) {
	b, err := NewBatch(end, s.Options)
	if err != nil {
		return nil, err
	}
	if err := s.Log(ctx, end, batchBytes, b.Add); err != nil {
		return nil, err
	}
	return b, nil
}

// Put seals b with about (see Batch.Seal) and writes it to the destination. The batch must not be
// used afterwards.
func (s *Shipper) Put(ctx context.Context, b *Batch, about archive.Manifest) (Object, error) {
	object, m, err := b.Seal(about)
	if err != nil {
		return Object{}, err
	}
	size, err := s.To.Put(ctx, m.Name().String(), bytes.NewReader(object))
	return Object{Manifest: m, Size: size}, err
}
