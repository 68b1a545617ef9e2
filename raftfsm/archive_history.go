package raftfsm

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
)

// Two clusters can have the same ID, for example if one was started from a copy of the other's data
// directory. From then on, each applies different entries, and so has its own history. If both
// archived their logs to one destination (a bucket), they would overwrite each other's archives.
//
// This file decides whether an archive belongs to this cluster's history. Indexes and terms are not
// sufficient, because both histories can use the same ones. It therefore also compares the entries,
// and their epoch: the part of the log that one leader wrote, identified by the hash of its first
// command (store.Epoch).

// ErrOtherHistory means that a destination has archives of entries that this cluster never applied.
var ErrOtherHistory = errors.New(
	"the destination has archives of a different history with this cluster's ID")

// otherHistoryRemedy tells the operator what to do about ErrOtherHistory.
const otherHistoryRemedy = "nothing is written or removed there. If this cluster runs on a copy of another cluster's data, stop it and assign a new ID ('rowlock cluster new-id'); otherwise use an empty destination"

// otherHistoryError returns ErrOtherHistory with the formatted evidence and the remedy.
func otherHistoryError(format string, args ...any) error {
	evidence := fmt.Sprintf(format, args...)
	return fmt.Errorf("%w: %s: %s", ErrOtherHistory, evidence, otherHistoryRemedy)
}

// lineage distinguishes this cluster's archives from those of another history.
//
// An archive of another history is always detected if this member's log still covers the archive's
// indexes, or if the epoch at those indexes is known.
type lineage struct {
	log *appliedLog
	at  func() store.Position // returns the position of the state, which includes the epochs
}

func (n *Node) newLineage() *lineage {
	return &lineage{log: n.appliedLog, at: n.replica.at}
}

// verifyAll verifies the last full backup and the last log archive of each timeline in lines. Each
// restore of a cluster starts a new timeline, and a Line lists the archives of one timeline.
func (l *lineage) verifyAll(
	ctx context.Context, b bucket.Bucket, lines []logarchive.Line, keys archive.Keys,
) error {
	for i := range lines {
		newest, err := lines[i].Newest(ctx, b, keys)
		if err != nil {
			return err
		}
		for _, manifest := range newest {
			if err := l.verify(ctx, manifest); err != nil {
				return err
			}
		}
	}
	return nil
}

// verify returns ErrOtherHistory if an archive does not belong to this cluster's history. It skips
// the comparisons that need entries which the log no longer has.
func (l *lineage) verify(ctx context.Context, manifest archive.Manifest) error {
	index := manifest.Index
	applied := l.log.applied()
	if index > applied {
		return otherHistoryError("it has entry %d, and the cluster is at %d", index, applied)
	}

	if l.at().Epochs.Judge(index, epochIn(manifest), applied) == store.Foreign {
		return otherHistoryError("%s was written under a leader that this cluster never had",
			manifest.Name())
	}

	term, err := l.log.term(index)
	switch {
	case errors.Is(err, ErrLogGap):
		return nil
	case err != nil:
		return err
	case term != manifest.Term:
		return otherHistoryError("entry %d has term %d in the archive and term %d in the log",
			index, manifest.Term, term)
	}

	if manifest.Kind != archive.Log {
		return nil // a full backup has no entries to compare
	}
	return l.verifyEntries(ctx, manifest)
}

// verifyEntries returns ErrOtherHistory if a log archive's entries differ from those in the log.
func (l *lineage) verifyEntries(ctx context.Context, manifest archive.Manifest) error {
	same, err := logarchive.Log(l.log.readAfter).Has(ctx, manifest)
	switch {
	case errors.Is(err, ErrLogGap), errors.Is(err, logarchive.ErrGap):
		return nil
	case err != nil:
		return err
	case !same:
		return otherHistoryError("%s has different entries from this cluster's log",
			manifest.Name())
	}
	return nil
}

// epochIn returns the epoch recorded in a manifest, or the zero value if there is no valid one.
func epochIn(manifest archive.Manifest) store.Epoch {
	recorded := manifest.Epoch
	if recorded == nil {
		return store.Epoch{}
	}
	sum, err := hex.DecodeString(recorded.SHA256)
	if err != nil || len(sum) != len(store.EpochSum{}) {
		return store.Epoch{}
	}
	return store.Epoch{
		Term:  recorded.Term,
		First: recorded.FirstIndex,
		Sum:   store.EpochSum(sum),
	}
}

// epochOf returns the epoch of the entry at index in manifest form, or nil if it is unknown.
func epochOf(position store.Position, index uint64) *archive.Epoch {
	epoch, ok := position.Epochs.Of(index)
	if !ok {
		return nil
	}
	return &archive.Epoch{
		Term:       epoch.Term,
		FirstIndex: epoch.First,
		SHA256:     hex.EncodeToString(epoch.Sum[:]),
	}
}
