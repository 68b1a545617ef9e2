package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// This file checksums the log entries that are stored in raft.db, because bbolt has no checksums
// on its data pages. raft-boltdb stores only the fields of a raft.Log, so the checksum goes in a
// trailer of the Extensions field. That trailer is the seal. Both of its numbers are big-endian:
//
//	| extensions | data size (4 bytes) | checksum (4 bytes) |
//
// An entry is sealed before it is split into pieces (log_pieces.go). The seal stays with the first
// piece, and its data size tells a reader when it has all the pieces.

// The layout of the seal, in bytes.
const (
	sealChecksumOffset = 4
	sealSize           = sealChecksumOffset + crcSize
)

// sealLog returns a copy of log with its data size and checksum appended to its extensions.
// GetLog removes them again, so they are never sent to other members.
func sealLog(log *raft.Log) raft.Log {
	b := make([]byte, 0, len(log.Extensions)+sealSize)
	b = append(b, log.Extensions...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(log.Data)))
	b = binary.BigEndian.AppendUint32(b, logChecksum(log))

	sealed := *log
	sealed.Extensions = b
	return sealed
}

// sealedSize returns the data size of a whole entry, given its first piece.
func sealedSize(log *raft.Log) (int, error) {
	sealStart := len(log.Extensions) - sealSize
	if sealStart < 0 {
		return 0, fmt.Errorf("%w: no checksum", ErrCorrupt)
	}
	size := binary.BigEndian.Uint32(log.Extensions[sealStart:])
	if size > maxLogData {
		return 0, fmt.Errorf("%w: size is out of bounds", ErrCorrupt)
	}
	return int(size), nil
}

// unsealLog removes the seal of a reassembled entry. It returns ErrCorrupt if the entry does not
// match its seal, or is not the entry at index.
func unsealLog(index uint64, log *raft.Log) error {
	size, err := sealedSize(log)
	if err != nil {
		return err
	}

	sealStart := len(log.Extensions) - sealSize
	sum := binary.BigEndian.Uint32(log.Extensions[sealStart+sealChecksumOffset:])
	log.Extensions = log.Extensions[:sealStart:sealStart]
	if sealStart == 0 {
		log.Extensions = nil
	}

	if log.Index != index || size != len(log.Data) || sum != logChecksum(log) {
		return fmt.Errorf("%w: checksum doesn't match", ErrCorrupt)
	}
	return nil
}

// logChecksum returns the CRC-32C of all fields of an entry without its seal. The order and
// widths of the fields are part of the stored format.
func logChecksum(log *raft.Log) uint32 {
	const headSize = 8 + 8 + 8 + 4 + 8 + 1 // the six fields below
	head := make([]byte, 0, headSize)
	head = binary.BigEndian.AppendUint64(head, log.Index)
	head = binary.BigEndian.AppendUint64(head, log.Term)
	// The time takes two fields, because UnixNano could overflow.
	head = binary.BigEndian.AppendUint64(head, uint64(log.AppendedAt.Unix()))
	head = binary.BigEndian.AppendUint32(head, uint32(log.AppendedAt.Nanosecond()))
	head = binary.BigEndian.AppendUint64(head, uint64(len(log.Data)))
	head = append(head, byte(log.Type))

	sum := crc32.Update(0, castagnoli, head)
	sum = crc32.Update(sum, castagnoli, log.Data)
	return crc32.Update(sum, castagnoli, log.Extensions)
}
