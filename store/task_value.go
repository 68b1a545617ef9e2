package store

import (
	"encoding/binary"
	"math"

	"github.com/rowlock/rowlock/task"
)

// inlinePayload is the size in bytes of the largest payload that is stored with its task's record.
// Larger payloads go in the payload bucket, so that a change of the task's state does not rewrite
// them.
const inlinePayload = task.InlinePayload

// A value in the task bucket has this layout:
//
//	crc(4)          covers the key and all following fields except the payload
//	record size(4)
//	payload size(4) the top bit is set if the payload is in the payload bucket
//	payload crc(4)  covers the key and the payload
//	record
//	payload         unless it is in the payload bucket
//
// The payload's checksum is computed once, when the payload is first stored, and is verified when
// the payload is read. When the payload moves, the checksum is copied with it, so a damaged payload
// never gets a valid checksum.
const (
	taskHeader = 16
	payloadOut = 1 << 31
)

// taskValue is a decoded value of the task bucket.
type taskValue struct {
	record     []byte
	payload    []byte // inline; nil if outside
	payloadLen int
	payloadCRC uint32
	outside    bool
}

// decodeTaskValue decodes a value of the task bucket. It verifies the record, but not the payload.
func decodeTaskValue(key, b []byte) (taskValue, error) {
	if len(b) < taskHeader {
		return taskValue{}, corrupt(bucketTask, key, "value is too short")
	}
	recordLen := uint64(binary.BigEndian.Uint32(b[4:]))
	size := binary.BigEndian.Uint32(b[8:])
	v := taskValue{
		payloadLen: int(size &^ payloadOut),
		payloadCRC: binary.BigEndian.Uint32(b[12:]),
		outside:    size&payloadOut != 0,
	}
	rest := b[taskHeader:]
	inline := uint64(v.payloadLen)
	if v.outside {
		inline = 0
	}
	if recordLen+inline != uint64(len(rest)) {
		return taskValue{}, corrupt(bucketTask, key, "sizes don't add up")
	}
	if binary.BigEndian.Uint32(b) != checksum(key, b[crcSize:taskHeader+recordLen]) {
		return taskValue{}, corrupt(bucketTask, key, "checksum doesn't match")
	}
	v.record = rest[:recordLen:recordLen]
	if !v.outside {
		v.payload = rest[recordLen:]
	}
	return v, nil
}

// encodeTaskValue encodes a value from record and from the payload of v, whose checksum it copies
// unchanged.
func encodeTaskValue(a *arena, key, record []byte, v taskValue) []byte {
	b := a.make(taskHeader + len(record) + len(v.payload))
	size := uint32(v.payloadLen)
	if v.outside {
		size |= payloadOut
	}
	binary.BigEndian.PutUint32(b[4:], uint32(len(record)))
	binary.BigEndian.PutUint32(b[8:], size)
	binary.BigEndian.PutUint32(b[12:], v.payloadCRC)
	n := taskHeader + copy(b[taskHeader:], record)
	binary.BigEndian.PutUint32(b, checksum(key, b[crcSize:n]))
	copy(b[n:], v.payload)
	return b
}

// checkPayload verifies a payload against its stored checksum.
func checkPayload(bucket string, key, payload []byte, crc uint32) error {
	if checksum(key, payload) != crc {
		return corrupt(bucket, key, "payload's checksum doesn't match")
	}
	return nil
}

// maxPayload is the largest payload size that the format can represent. The API's limit is much
// lower.
const maxPayload = math.MaxInt32

// taskKey returns the key of a task in the task and payload buckets. The payload's checksum also
// covers this key.
func taskKey(id task.ID) [8]byte {
	var k [8]byte
	binary.BigEndian.PutUint64(k[:], uint64(id))
	return k
}
