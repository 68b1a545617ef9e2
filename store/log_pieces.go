package store

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	bolterrors "go.etcd.io/bbolt/errors"
)

// In raft.db, entries are split into pieces. bbolt never splits a leaf with four or fewer
// values, however large they are, so appending a whole entry of 256 KiB would rewrite four or
// five such entries. Each piece has its own raft-boltdb index, with the entry's index in the
// high bits and the piece number in the low pieceBits bits. The first piece also holds the
// entry's other fields.
const (
	// pieceBits allows entries of almost 1 GiB, and leaves 48 bits for the entry's index.
	pieceBits = 16

	// pieceSize is the maximum number of data bytes in a piece. An encoded piece stays below 16
	// KiB, because the encoding buffer grows by doubling, and so that a leaf of two pieces fits
	// its pages. Readers accept pieces of any size.
	pieceSize = 16<<10 - 256

	// maxLogIndex is the largest index of an entry.
	maxLogIndex = 1<<(64-pieceBits) - 1
)

// pieceIndex returns the raft-boltdb index of an entry's first piece.
func pieceIndex(index uint64) uint64 { return index << pieceBits }

// lastPieceIndex returns the largest raft-boltdb index that a piece of the entry can have.
func lastPieceIndex(index uint64) uint64 { return index<<pieceBits | (1<<pieceBits - 1) }

// storePieces writes entries to bolt.
func (l *LogStore) storePieces(logs []*raft.Log) error {
	l.pieces = l.pieces[:0]
	for _, log := range logs {
		l.pieces = appendPieces(l.pieces, sealLog(log))
	}
	pointers := make([]*raft.Log, len(l.pieces))
	for i := range l.pieces {
		pointers[i] = &l.pieces[i]
	}

	if len(logs) > 0 {
		l.rewound = min(l.rewound, logs[0].Index)
	}
	defer clear(l.pieces) // do not retain the entries' data
	return l.bolt.StoreLogs(pointers)
}

// appendPieces splits a sealed entry into pieces and appends them to pieces. They share the
// entry's data.
func appendPieces(pieces []raft.Log, sealed raft.Log) []raft.Log {
	rest := sealed.Data
	piece := sealed // the first piece keeps the other fields, even if there is no data
	piece.Index = pieceIndex(sealed.Index)
	for {
		size := min(pieceSize, len(rest))
		piece.Data = rest[:size]
		pieces = append(pieces, piece)

		rest = rest[size:]
		if len(rest) == 0 {
			return pieces
		}
		piece = raft.Log{Index: piece.Index + 1}
	}
}

// getPieces reads an entry from bolt and verifies it.
func (l *LogStore) getPieces(index uint64, log *raft.Log) error {
	var entry raft.Log
	if err := l.getPiece(pieceIndex(index), &entry); err != nil {
		return err
	}
	size, err := sealedSize(&entry)
	if err != nil {
		return err
	}
	if len(entry.Data) < size {
		entry.Data, err = l.joinPieces(index, entry.Data, size)
		if err != nil {
			return err
		}
	}

	entry.Index >>= pieceBits
	if err := unsealLog(index, &entry); err != nil {
		return err
	}
	*log = entry
	return nil
}

// joinPieces returns the data of an entry, given that of its first piece and the total size.
func (l *LogStore) joinPieces(index uint64, first []byte, size int) ([]byte, error) {
	// size is not verified yet, and a damaged one could ask for 1 GiB.
	const maxPreallocation = 1 << 20
	data := make([]byte, 0, min(size, maxPreallocation))
	data = append(data, first...)

	for number := uint64(1); len(data) < size; number++ {
		var piece raft.Log
		err := l.getPiece(pieceIndex(index)+number, &piece)
		empty := err == nil && len(piece.Data) == 0
		if empty || errors.Is(err, raft.ErrLogNotFound) {
			return nil, fmt.Errorf("%w: piece %d is missing", ErrCorrupt, number)
		}
		if err != nil {
			return nil, err
		}
		data = append(data, piece.Data...)
	}
	return data, nil
}

// getPiece reads one piece of an entry. It reports a decoding error from raft-boltdb as ErrCorrupt.
func (l *LogStore) getPiece(index uint64, piece *raft.Log) error {
	err := l.read(func(b *raftboltdb.BoltStore) error { return b.GetLog(index, piece) })
	switch {
	case err == nil && piece.Index != index:
		return fmt.Errorf("%w: it belongs to entry %d", ErrCorrupt, piece.Index>>pieceBits)
	case err == nil, errors.Is(err, raft.ErrLogNotFound), errors.Is(err, ErrCorrupt):
		return err
	case errors.Is(err, bolterrors.ErrDatabaseNotOpen):
		return ErrClosed
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}
