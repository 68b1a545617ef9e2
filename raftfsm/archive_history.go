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

// ErrOtherHistory means that a destination has archives of entries that this cluster never applied.
var ErrOtherHistory = errors.New("the destination has archives of a different history with this cluster's ID")

// otherHistoryRemedy tells the operator what to do about ErrOtherHistory.
const otherHistoryRemedy = "nothing is written or removed there. If this cluster runs on a copy of another cluster's data, stop it and assign a new ID ('rowlock cluster new-id'); otherwise use an empty destination"

// lineage distinguishes this cluster's archives from those of another cluster with the same ID,
// such as one started from a copy of a data directory. Indexes and terms are not sufficient,
// because both histories can use the same ones.
//
// An archive of another history is always detected if this member's log still covers the archive's
// indexes, or if the epoch at those indexes is known.
type lineage struct {
	log *appliedLog
	at  func() store.Position
}

func (k *lineage) verifyAll(ctx context.Context, b bucket.Bucket, lines []logarchive.Line, keys archive.Keys) error {
	for i := range lines {
		newest, err := lines[i].Newest(ctx, b, keys)
		if err != nil {
			return err
		}
		for _, m := range newest {
			if err := k.verify(ctx, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// verify returns ErrOtherHistory if the archive with manifest m does not belong to this cluster's
// history.
func (k *lineage) verify(ctx context.Context, m archive.Manifest) error {
	other := func(format string, a ...any) error {
		return fmt.Errorf("%w: %s: %s", ErrOtherHistory, fmt.Sprintf(format, a...), otherHistoryRemedy)
	}
	applied := k.log.applied()
	if m.Index > applied {
		return other("it has entry %d, and the cluster is at %d", m.Index, applied)
	}
	if k.at().Epochs.Judge(m.Index, epochIn(m), applied) == store.Foreign {
		return other("%s was written under a leader that this cluster never had", m.Name())
	}
	term, err := k.log.term(m.Index)
	if errors.Is(err, ErrLogGap) {
		return nil
	}
	if err != nil {
		return err
	}
	if term != m.Term {
		return other("entry %d has term %d in the archive and term %d in the log", m.Index, m.Term, term)
	}
	if m.Kind != archive.Log {
		return nil
	}
	same, err := logarchive.Log(k.log.readAfter).Has(ctx, m)
	switch {
	case errors.Is(err, ErrLogGap), errors.Is(err, logarchive.ErrGap):
		return nil
	case err == nil && !same:
		return other("%s has different entries from this cluster's log", m.Name())
	}
	return err
}

// epochIn returns the epoch recorded in a manifest, or the zero value if there is no valid one.
func epochIn(m archive.Manifest) (e store.Epoch) {
	if m.Epoch == nil {
		return e
	}
	sum, err := hex.DecodeString(m.Epoch.SHA256)
	if err != nil || len(sum) != len(e.Sum) {
		return e
	}
	copy(e.Sum[:], sum)
	e.Term = m.Epoch.Term
	e.First = m.Epoch.FirstIndex
	return e
}

// epochOf returns the epoch of the entry at index in manifest form, or nil if it is unknown.
func epochOf(p store.Position, index uint64) *archive.Epoch {
	e, ok := p.Epochs.Of(index)
	if !ok {
		return nil
	}
	return &archive.Epoch{Term: e.Term, FirstIndex: e.First, SHA256: hex.EncodeToString(e.Sum[:])}
}
