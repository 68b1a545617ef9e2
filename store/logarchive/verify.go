package logarchive

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/task"
)

// Verified describes a log archive that passed Verify.
type Verified struct {
	Manifest archive.Manifest
	// Before is the name of the preceding log archive or full backup. It is empty if that is
	// missing or unreadable.
	Before string
}

// Verify checks a log archive: its container, signature and digests, and that its entries are
// consecutive, intact and decodable. If the destination has the preceding archive, Verify also
// checks that it matches. It does not apply the entries; only a replay does.
//
// ErrCorrupt, ErrDiverged and the errors of package archive mean that the archive cannot be
// trusted. Other errors are read errors.
func Verify(ctx context.Context, b bucket.Bucket, name string, keys archive.Keys) (v Verified, err error) {
	m, err := ReadManifest(ctx, b, name, keys)
	if err != nil {
		return v, err
	}
	n, ok := archive.ParseName(name)
	if !ok { // a renamed copy
		n = m.Name()
	}
	m, entries, err := readSegment(ctx, b, Segment{Name: name, archive: n}, keys)
	if err != nil {
		return v, err
	}
	for _, e := range entries {
		if e.Type != raft.LogCommand {
			continue
		}
		if _, _, err := task.ReadEntry(e.Data); err != nil {
			return v, fmt.Errorf("%s: %w: entry %d can't be decoded: %w", name, ErrCorrupt, e.Index, err)
		}
	}
	v.Manifest = m
	if v.Before, err = findPredecessor(ctx, b, m, keys); err != nil {
		return v, fmt.Errorf("%s: %w", name, err)
	}
	return v, nil
}

// findPredecessor returns the name of the archive that m follows, or "" if the destination does not
// have it.
func findPredecessor(ctx context.Context, b bucket.Bucket, m archive.Manifest, keys archive.Keys) (string, error) {
	lines, err := List(ctx, b, m.ClusterID)
	if err != nil {
		return "", err
	}
	var names []string
	for _, l := range lines {
		if l.Timeline != m.Timeline {
			continue
		}
		for _, s := range l.Segments {
			if m.PrevSHA256 != "" && s.Last == m.PrevIndex {
				names = append(names, s.Name)
			}
		}
		for _, f := range l.Fulls {
			if m.PrevSHA256 == "" && f.Index == m.PrevIndex {
				names = append(names, f.Name)
			}
		}
	}
	var other error
	for _, name := range names {
		p, err := ReadManifest(ctx, b, name, keys)
		switch {
		case errors.Is(err, bucket.ErrNotFound): // merged into a larger archive since the listing
		case errors.Is(err, bucket.ErrUnreadable): // this says nothing about the archive that follows it
		case err != nil:
			other = errors.Join(other, err)
		case (m.PrevTerm != 0 && p.Term != m.PrevTerm) || (m.PrevSHA256 != "" && p.Body.PlainSHA256 != m.PrevSHA256):
			other = errors.Join(other, fmt.Errorf("%w: %s ends where it begins, but is not the archive that it was written after", ErrDiverged, name))
		default:
			return name, nil
		}
	}
	return "", other
}
