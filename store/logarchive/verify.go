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

// A log archive is a copy of consecutive Raft log entries, stored in a bucket (the destination).
// Archives form a chain: the manifest of each archive records the last index, the term and the
// digest of its predecessor, which is a full backup or another log archive.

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
func Verify(
	ctx context.Context, b bucket.Bucket, name string, keys archive.Keys,
) (Verified, error) {
	manifest, err := ReadManifest(ctx, b, name, keys)
	if err != nil {
		return Verified{}, err
	}
	parsedName, ok := archive.ParseName(name)
	if !ok { // a renamed copy
		parsedName = manifest.Name()
	}

	manifest, entries, err := readSegment(ctx, b, Segment{Name: name, archive: parsedName}, keys)
	if err != nil {
		return Verified{}, err
	}
	if err := checkDecodable(name, entries); err != nil {
		return Verified{}, err
	}

	verified := Verified{Manifest: manifest}
	verified.Before, err = findPredecessor(ctx, b, manifest, keys)
	if err != nil {
		return verified, fmt.Errorf("%s: %w", name, err)
	}
	return verified, nil
}

// checkDecodable returns ErrCorrupt if a command entry of the named archive cannot be decoded.
func checkDecodable(name string, entries []Entry) error {
	for _, entry := range entries {
		if entry.Type != raft.LogCommand {
			continue
		}
		if _, _, err := task.ReadEntry(entry.Data); err != nil {
			return fmt.Errorf("%s: %w: entry %d can't be decoded: %w",
				name, ErrCorrupt, entry.Index, err)
		}
	}
	return nil
}

// findPredecessor returns the name of the archive that m follows, or "" if the destination does not
// have it. Several archives can end at the same index, and one match is enough. If none matches,
// the error describes those that are damaged or differ.
func findPredecessor(
	ctx context.Context, b bucket.Bucket, m archive.Manifest, keys archive.Keys,
) (string, error) {
	lines, err := List(ctx, b, m.ClusterID)
	if err != nil {
		return "", err
	}

	var problems error
	for _, name := range possiblePredecessors(lines, m) {
		candidate, err := ReadManifest(ctx, b, name, keys)
		switch {
		case errors.Is(err, bucket.ErrNotFound):
			// The candidate has been merged into a larger archive since the listing.
		case errors.Is(err, bucket.ErrUnreadable):
			// A candidate that cannot be read is no evidence against the archive being verified.
		case err != nil:
			problems = errors.Join(problems, err)
		case isPredecessor(candidate, m):
			return name, nil
		default:
			problems = errors.Join(problems, fmt.Errorf(
				"%w: %s ends where it begins, but is not the archive that it was written after",
				ErrDiverged, name))
		}
	}
	return "", problems
}

// possiblePredecessors returns the names of the archives that end where m begins, and are of the
// kind that m follows: full backups or log archives. Each Line lists the archives of one timeline,
// which is a cluster's history between two restores.
func possiblePredecessors(lines []Line, m archive.Manifest) (names []string) {
	followsFull := m.PrevSHA256 == "" // a digest is recorded only for a preceding log archive
	for _, line := range lines {
		if line.Timeline != m.Timeline {
			continue
		}
		for _, segment := range line.Segments {
			if !followsFull && segment.Last == m.PrevIndex {
				names = append(names, segment.Name)
			}
		}
		for _, full := range line.Fulls {
			if followsFull && full.Index == m.PrevIndex {
				names = append(names, full.Name)
			}
		}
	}
	return names
}

// isPredecessor reports whether candidate has the term and the digest that m records for its
// predecessor. A zero term or an empty digest means that m does not record the value, so any
// candidate matches it.
func isPredecessor(candidate, m archive.Manifest) bool {
	termMatches := m.PrevTerm == 0 || candidate.Term == m.PrevTerm
	digestMatches := m.PrevSHA256 == "" || candidate.Body.PlainSHA256 == m.PrevSHA256
	return termMatches && digestMatches
}
