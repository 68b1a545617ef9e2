package store

import (
	"encoding/binary"

	"github.com/rowlock/rowlock/task"
)

// A chunk stores consecutive finished tasks of one queue under one key of the history bucket. The
// key is the queue number and the sequence number of the first task. The value starts with a
// checksum that covers everything except the payloads, followed by:
//
//	run(8)       the first sequence number of the run that the chunk belongs to; see index.go
//	count(4)
//	count times: ID(8), end of its record(4), end of its payload(4), payload crc(4)
//	the records, concatenated
//	the payloads, concatenated
//
// Each end is an offset from the start of the records or of the payloads, respectively.
const (
	chunkHead  = crcSize + 8 + 4
	chunkEntry = 8 + 4 + 4 + 4

	// chunkTasks and chunkBytes limit the size of a chunk. A task that is larger than chunkBytes
	// gets its own chunk.
	chunkTasks = 4096
	chunkBytes = 64 << 10
)

// historyKey returns the key of a chunk or tombstone.
func historyKey(queue uint32, sequence uint64) [12]byte {
	var k [12]byte
	binary.BigEndian.PutUint32(k[:], queue)
	binary.BigEndian.PutUint64(k[4:], sequence)
	return k
}

// chunk is a decoded chunk. Its slices point into the stored value.
type chunk struct {
	queue    uint32
	first    uint64 // sequence number of the first task
	run      uint64
	entries  []byte
	records  []byte
	payloads []byte
}

// decodeChunk decodes a chunk and verifies everything except its payloads.
func decodeChunk(key, b []byte) (chunk, error) {
	bad := func(what string) (chunk, error) { return chunk{}, corrupt(bucketHistory, key, what) }
	if len(key) != 12 || len(b) < chunkHead {
		return bad("chunk is too short")
	}
	count := uint64(binary.BigEndian.Uint32(b[crcSize+8:]))
	if count == 0 || count > chunkTasks || chunkHead+count*chunkEntry > uint64(len(b)) {
		return bad("chunk's count is out of bounds")
	}
	c := chunk{
		queue:   binary.BigEndian.Uint32(key),
		first:   binary.BigEndian.Uint64(key[4:]),
		run:     binary.BigEndian.Uint64(b[crcSize:]),
		entries: b[chunkHead : chunkHead+count*chunkEntry],
	}
	rest := b[chunkHead+len(c.entries):]
	recordsEnd := uint64(c.recordEnd(c.count() - 1))
	payloadsEnd := uint64(c.payloadEnd(c.count() - 1))
	if recordsEnd+payloadsEnd != uint64(len(rest)) {
		return bad("chunk's sizes don't add up")
	}
	c.records = rest[:recordsEnd]
	c.payloads = rest[recordsEnd:]
	if binary.BigEndian.Uint32(b) != checksum(key, b[crcSize:len(b)-len(c.payloads)]) {
		return bad("checksum doesn't match")
	}
	// A chunk from encodeChunk always passes the following checks. They prevent a panic on a
	// crafted image with valid checksums.
	if c.run > c.first || c.first+count < c.first {
		return bad("chunk's sequences are out of bounds")
	}
	for i := 1; i < c.count(); i++ {
		if c.recordEnd(i) < c.recordEnd(i-1) || c.payloadEnd(i) < c.payloadEnd(i-1) {
			return bad("chunk's offsets are out of order")
		}
	}
	return c, nil
}

func (c chunk) count() int { return len(c.entries) / chunkEntry }

func (c chunk) last() uint64 { return c.first + uint64(c.count()) - 1 }

func (c chunk) entry(i int) []byte { return c.entries[i*chunkEntry : (i+1)*chunkEntry] }

func (c chunk) id(i int) task.ID { return task.ID(binary.BigEndian.Uint64(c.entry(i))) }

func (c chunk) recordEnd(i int) uint32 { return binary.BigEndian.Uint32(c.entry(i)[8:]) }

func (c chunk) payloadEnd(i int) uint32 { return binary.BigEndian.Uint32(c.entry(i)[12:]) }

func (c chunk) payloadCRC(i int) uint32 { return binary.BigEndian.Uint32(c.entry(i)[16:]) }

func (c chunk) has(sequence uint64) bool { return sequence >= c.first && sequence <= c.last() }

func (c chunk) position(sequence uint64) int { return int(sequence - c.first) }

func (c chunk) record(i int) []byte {
	start := uint32(0)
	if i > 0 {
		start = c.recordEnd(i - 1)
	}
	return c.records[start:c.recordEnd(i)]
}

func (c chunk) unverifiedPayload(i int) []byte {
	start := uint32(0)
	if i > 0 {
		start = c.payloadEnd(i - 1)
	}
	return c.payloads[start:c.payloadEnd(i)]
}

// payload verifies and returns the payload of the i-th task. The result points into the chunk.
func (c chunk) payload(i int) ([]byte, error) {
	p := c.unverifiedPayload(i)
	if checksum(c.entry(i)[:8], p) != c.payloadCRC(i) { // an entry starts with the task's key
		key := historyKey(c.queue, c.first)
		return nil, corrupt(bucketHistory, key[:], "payload of task "+c.id(i).String()+": checksum doesn't match")
	}
	return p, nil
}

// chunkTask is a task to be encoded in a chunk.
type chunkTask struct {
	id         task.ID
	record     []byte
	payload    []byte
	payloadCRC uint32
}

func (t chunkTask) size() int { return chunkEntry + len(t.record) + len(t.payload) }

// encodeChunk returns the value of a chunk that contains tasks.
func encodeChunk(a *arena, key []byte, run uint64, tasks []chunkTask) []byte {
	records := 0
	payloads := 0
	for _, t := range tasks {
		records += len(t.record)
		payloads += len(t.payload)
	}
	head := chunkHead + len(tasks)*chunkEntry
	b := a.make(head + records + payloads)
	binary.BigEndian.PutUint64(b[crcSize:], run)
	binary.BigEndian.PutUint32(b[crcSize+8:], uint32(len(tasks)))
	r := 0
	p := 0
	for i, t := range tasks {
		r += copy(b[head+r:], t.record)
		p += copy(b[head+records+p:], t.payload)
		e := b[chunkHead+i*chunkEntry:]
		binary.BigEndian.PutUint64(e, uint64(t.id))
		binary.BigEndian.PutUint32(e[8:], uint32(r))
		binary.BigEndian.PutUint32(e[12:], uint32(p))
		binary.BigEndian.PutUint32(e[16:], t.payloadCRC)
	}
	binary.BigEndian.PutUint32(b, checksum(key, b[crcSize:head+records]))
	return b
}

// withoutPayloads returns the part of a chunk's value that decodeChunk reads, or nil if the value
// is malformed.
func withoutPayloads(b []byte) []byte {
	if len(b) < chunkHead {
		return nil
	}
	entriesEnd := chunkHead + uint64(binary.BigEndian.Uint32(b[crcSize+8:]))*chunkEntry
	if entriesEnd == chunkHead || entriesEnd > uint64(len(b)) {
		return nil
	}
	c := chunk{entries: b[chunkHead:entriesEnd]}
	return b[:min(entriesEnd+uint64(c.recordEnd(c.count()-1)), uint64(len(b)))]
}
