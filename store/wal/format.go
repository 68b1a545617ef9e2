package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/rowlock/rowlock/store/pages"
)

// ErrCorrupt means that the log's files differ from what was written.
var ErrCorrupt = pages.ErrCorrupt

// ErrFormat means that a newer version wrote the log.
var ErrFormat = pages.ErrFormat

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record kinds. The values are part of the file format.
const (
	kindEntry    = 1 + iota // an entry of the log
	kindCutBack             // deletes the entries at and after the record's index
	kindCutFront            // deletes the entries before the record's index
	kindSeal                // ends the segment; the log continues in the next one
	kindClose               // written by Close to show that the preceding batch is complete
)

// headerSize is the size in bytes of both a record header and a segment header.
const headerSize = 32

// recordHeader is the decoded header of a record. The package comment describes the encoding.
type recordHeader struct {
	kind  byte
	last  bool // whether this is the last record of its batch
	index uint64
	size  uint32 // size of the body in bytes
	batch uint32 // offset of the batch's first record
	sum   uint32 // CRC-32C of the body
}

// length returns the size of the record in the file, including its header and padding.
func (h *recordHeader) length() int { return headerSize + (int(h.size)+7)&^7 }

func (h *recordHeader) encode(b []byte, salt, offset uint32) {
	binary.BigEndian.PutUint32(b, salt)
	b[4] = h.kind
	b[5] = 0
	b[6] = 0
	b[7] = 0
	if h.last {
		b[5] = 1
	}
	binary.BigEndian.PutUint64(b[8:], h.index)
	binary.BigEndian.PutUint32(b[16:], h.size)
	binary.BigEndian.PutUint32(b[20:], h.batch)
	binary.BigEndian.PutUint32(b[24:], h.sum)
	binary.BigEndian.PutUint32(b[28:], headerChecksum(b, offset))
}

// decodeRecordHeader decodes the header at the start of b, which was read at the given offset of a
// segment. It reports false unless b holds a header that was written at that offset with that salt.
func decodeRecordHeader(b []byte, salt, offset uint32) (h recordHeader, ok bool) {
	if len(b) < headerSize || binary.BigEndian.Uint32(b) != salt || binary.BigEndian.Uint32(b[28:]) != headerChecksum(b, offset) {
		return h, false
	}
	return recordHeader{
		kind: b[4], last: b[5] == 1, index: binary.BigEndian.Uint64(b[8:]), size: binary.BigEndian.Uint32(b[16:]),
		batch: binary.BigEndian.Uint32(b[20:]), sum: binary.BigEndian.Uint32(b[24:]),
	}, true
}

func headerChecksum(b []byte, offset uint32) uint32 {
	var at [4]byte
	binary.BigEndian.PutUint32(at[:], offset)
	return crc32.Update(crc32.Checksum(at[:], castagnoli), castagnoli, b[:28])
}

// magic begins each segment and names the format's version.
const magic = "rwl\x01"

// notStarted is the next index in the header of a prepared segment. Versions up to 0.10.0 write 0.
const notStarted = math.MaxUint64

// segmentHeader is the decoded header of a segment.
type segmentHeader struct {
	initialSize uint32 // file size at creation; a shorter file has been truncated
	number      uint64
	next        uint64 // index after the log's last entry when the segment was started, or 0 if the log was empty
	salt        uint32
}

func (t *segmentHeader) encode() []byte {
	b := append(make([]byte, 0, headerSize), magic...)
	b = binary.BigEndian.AppendUint32(b, t.initialSize)
	b = binary.BigEndian.AppendUint64(b, t.number)
	b = binary.BigEndian.AppendUint64(b, t.next)
	b = binary.BigEndian.AppendUint32(b, t.salt)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// saltOf returns the salt from the segment header in b, without verifying the header.
func saltOf(b []byte) uint32 { return binary.BigEndian.Uint32(b[24:]) }

// hasIntactFields reports whether b starts with a segment header of this version, whatever has
// happened to its magic.
func hasIntactFields(b []byte) bool {
	if len(b) < headerSize {
		return false
	}
	sum := crc32.Update(crc32.Checksum([]byte(magic), castagnoli), castagnoli, b[len(magic):28])
	return sum == binary.BigEndian.Uint32(b[28:])
}

// isNewer reports whether the segment in b names a later version, and not because of damage.
func isNewer(b []byte) bool {
	return len(b) >= len(magic) && string(b[:3]) == magic[:3] && b[3] > magic[3] && !hasIntactFields(b)
}

// decodeSegmentHeader decodes and verifies the header of segment number. b must hold the whole file.
func decodeSegmentHeader(b []byte, number uint64) (t segmentHeader, err error) {
	if isNewer(b) {
		return t, fmt.Errorf("%w: the segment has format %d, but this version supports %d", ErrFormat, b[3], magic[3])
	}
	if !hasIntactFields(b) || string(b[:4]) != magic {
		return t, fmt.Errorf("%w: its header is damaged", ErrCorrupt)
	}
	t = segmentHeader{binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:]), saltOf(b)}
	if t.number != number {
		return t, fmt.Errorf("%w: it is segment %d", ErrCorrupt, t.number)
	}
	if len(b) < int(t.initialSize) {
		return t, fmt.Errorf("%w: it is truncated: it has %d bytes, but had %d", ErrCorrupt, len(b), t.initialSize)
	}
	return t, nil
}
