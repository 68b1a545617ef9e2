package logarchive

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"
)

// A log archive is a copy of consecutive Raft log entries, kept for point-in-time recovery. Its
// body is a sequence of records, one for each entry:
//
//	index (8) | term (8) | type (1) | size of the data (4) | data | CRC-32C of all of that (4)
//
// The numbers in parentheses are sizes in bytes, and integers are big-endian. The fields before the
// data are the record's head.

// Entry is an entry of the Raft log.
type Entry struct {
	Index uint64
	Term  uint64
	Type  raft.LogType
	Data  []byte
}

const (
	// The sizes in bytes of a record's head and checksum.
	recordHead = 8 + 8 + 1 + 4
	recordCRC  = 4

	// maxData is the size limit of an entry's data in bytes. Real entries are much smaller.
	maxData = 16 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrCorrupt means that a log archive differs from what was written.
var ErrCorrupt = errors.New("the log archive is damaged")

// appendRecord encodes an entry.
func appendRecord(b []byte, e Entry) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	b = append(b, byte(e.Type))
	b = binary.BigEndian.AppendUint32(b, uint32(len(e.Data)))
	b = append(b, e.Data...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// recordReader decodes the records that appendRecord encodes.
type recordReader struct{ r *bufio.Reader }

func newRecordReader(r io.Reader) *recordReader { return &recordReader{bufio.NewReader(r)} }

// next returns the next entry, whose data the caller may retain. It returns io.EOF at the end, and
// ErrCorrupt if the record is damaged.
func (r *recordReader) next() (Entry, error) {
	var head [recordHead]byte
	n, err := io.ReadFull(r.r, head[:])
	if n == 0 && errors.Is(err, io.EOF) {
		return Entry{}, io.EOF
	}
	if err != nil {
		return Entry{}, readError("a record header", err)
	}

	entry := Entry{
		Index: binary.BigEndian.Uint64(head[0:8]),
		Term:  binary.BigEndian.Uint64(head[8:16]),
		Type:  raft.LogType(head[16]),
	}
	size := binary.BigEndian.Uint32(head[17:21])
	if size > maxData { // the size is not verified yet, so it must not cause a huge allocation
		return Entry{}, fmt.Errorf("%w: entry %d claims %d bytes", ErrCorrupt, entry.Index, size)
	}

	rest := make([]byte, size+recordCRC)
	if _, err := io.ReadFull(r.r, rest); err != nil {
		return Entry{}, readError(fmt.Sprintf("entry %d", entry.Index), err)
	}
	entry.Data = rest[:size:size]

	checksum := crc32.Checksum(head[:], castagnoli)
	checksum = crc32.Update(checksum, castagnoli, entry.Data)
	if checksum != binary.BigEndian.Uint32(rest[size:]) {
		return Entry{}, fmt.Errorf("%w: the checksum of entry %d doesn't match",
			ErrCorrupt, entry.Index)
	}
	return entry, nil
}

// readError returns ErrCorrupt if err means that the body ended early, and a read error otherwise.
func readError(what string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends within %s", ErrCorrupt, what)
	}
	return fmt.Errorf("read %s: %w", what, err)
}

// digest computes the SHA-256 of the records of the added entries. An archive of exactly those
// entries has the same value in the Body.PlainSHA256 of its manifest.
type digest struct {
	hash    hash.Hash // nil until the first entry is added
	scratch []byte    // reused for each record
}

// add adds the next entry.
func (d *digest) add(e Entry) {
	if d.hash == nil {
		d.hash = sha256.New()
	}
	d.scratch = appendRecord(d.scratch[:0], e)
	d.hash.Write(d.scratch)
}

// sum returns the digest in hex. At least one entry must have been added.
func (d *digest) sum() string { return hex.EncodeToString(d.hash.Sum(nil)) }
