package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rowlock/rowlock/store/disk"
)

const (
	endMarkerName = "closed"
	endMarkerSize = 8 + 8 + 4 // segment number, offset, CRC-32C
)

// endMarker records where the log ended at its last clean close. It has its own file, so it shares
// no disk block with the records.
//
// Segments are append-only, so a marker remains a valid lower bound forever. It is never removed,
// and a version that ignores it can append to the log without invalidating it.
type endMarker struct {
	segment uint64
	offset  int64
}

func (m endMarker) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, endMarkerSize), m.segment)
	b = binary.BigEndian.AppendUint64(b, uint64(m.offset))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeEndMarker returns the zero marker for damaged input: the marker holds no entries, so losing
// it is no reason to reject the log.
func decodeEndMarker(b []byte) endMarker {
	if len(b) != endMarkerSize || crc32.Checksum(b[:16], castagnoli) != binary.BigEndian.Uint32(b[16:]) {
		return endMarker{}
	}
	return endMarker{segment: binary.BigEndian.Uint64(b), offset: int64(binary.BigEndian.Uint64(b[8:]))}
}

// markEnd durably records the end of the synced records.
func (l *Log) markEnd() error {
	s := l.active()
	return disk.WriteDurably(filepath.Join(l.dir, endMarkerName), endMarker{s.number, s.end}.encode())
}

// before reports whether m is an earlier position than o.
func (m endMarker) before(o endMarker) bool {
	return m.segment < o.segment || (m.segment == o.segment && m.offset < o.offset)
}

// readEndMarker returns the marker of the log in dir, or the zero marker if it has none.
func readEndMarker(dir string) (endMarker, error) {
	b, err := os.ReadFile(filepath.Join(dir, endMarkerName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return endMarker{}, fmt.Errorf("open log: %w", err)
	}
	return decodeEndMarker(b), nil
}

// checkEnd returns ErrCorrupt if the records that were read end before the marker.
func (l *Log) checkEnd() error {
	m, err := readEndMarker(l.dir)
	if s := l.active(); (endMarker{s.number, s.end}).before(m) {
		return fmt.Errorf("%w: %s: readable records end at offset %d, but the log was closed at offset %d of segment %d",
			ErrCorrupt, s.path, s.end, m.offset, m.segment)
	}
	return err
}
