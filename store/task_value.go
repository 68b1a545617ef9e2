package store

import (
	"encoding/binary"
	"math"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// This file encodes the values of the task bucket, which has one for each live task. A value wraps
// two things that this package does not interpret: the task's record, which package task encodes
// and which changes with the task's state, and its payload. Finished tasks are stored in chunks
// instead (chunk.go).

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
	// The offsets of the fields.
	taskRecordSizeAt  = 4
	taskPayloadSizeAt = 8
	taskPayloadCRCAt  = 12

	taskHeader = 16      // size of the fields before the record
	payloadOut = 1 << 31 // the top bit of the payload size
)

// taskValue is a decoded value of the task bucket.
type taskValue struct {
	record     []byte
	payload    []byte // nil if the payload is in the payload bucket
	payloadLen int    // size of the payload, wherever it is stored
	payloadCRC uint32 // checksum of the key and the payload
	outside    bool   // whether the payload is in the payload bucket
}

// decodeTaskValue decodes a value of the task bucket. It verifies the record, but not the payload.
func decodeTaskValue(key, b []byte) (taskValue, error) {
	if len(b) < taskHeader {
		return taskValue{}, corrupt(bucketTask, key, "value is too short")
	}
	recordLen := uint64(binary.BigEndian.Uint32(b[taskRecordSizeAt:]))
	payloadSize := binary.BigEndian.Uint32(b[taskPayloadSizeAt:])
	value := taskValue{
		payloadLen: int(payloadSize &^ payloadOut),
		payloadCRC: binary.BigEndian.Uint32(b[taskPayloadCRCAt:]),
		outside:    payloadSize&payloadOut != 0,
	}

	// The sizes are checked first, because they say which bytes the checksum covers.
	body := b[taskHeader:]
	inlineLen := uint64(value.payloadLen)
	if value.outside {
		inlineLen = 0
	}
	if recordLen+inlineLen != uint64(len(body)) {
		return taskValue{}, corrupt(bucketTask, key, "sizes don't add up")
	}
	if binary.BigEndian.Uint32(b) != checksum(key, b[crcSize:taskHeader+recordLen]) {
		return taskValue{}, corrupt(bucketTask, key, "checksum doesn't match")
	}

	value.record = body[:recordLen:recordLen]
	if !value.outside {
		value.payload = body[recordLen:]
	}
	return value, nil
}

// encodeTaskValue encodes a value from record and from the payload of v, whose checksum it copies
// unchanged.
func encodeTaskValue(a *arena, key, record []byte, v taskValue) []byte {
	payloadSize := uint32(v.payloadLen)
	if v.outside {
		payloadSize |= payloadOut
	}
	recordEnd := taskHeader + len(record)

	b := a.make(recordEnd + len(v.payload))
	binary.BigEndian.PutUint32(b[taskRecordSizeAt:], uint32(len(record)))
	binary.BigEndian.PutUint32(b[taskPayloadSizeAt:], payloadSize)
	binary.BigEndian.PutUint32(b[taskPayloadCRCAt:], v.payloadCRC)
	copy(b[taskHeader:], record)
	copy(b[recordEnd:], v.payload)

	binary.BigEndian.PutUint32(b, checksum(key, b[crcSize:recordEnd]))
	return b
}

// verifiedPayload verifies and returns the payload of the task with the given key, wherever it is
// stored. The result is valid only during tx.
func (v taskValue) verifiedPayload(tx *bbolt.Tx, key []byte) ([]byte, error) {
	payload := v.payload
	if v.outside {
		framed := tx.Bucket([]byte(bucketPayload)).Get(key)
		if len(framed) != crcSize+v.payloadLen {
			return nil, corrupt(bucketPayload, key, "payload is missing or has the wrong size")
		}
		payload = framed[crcSize:] // a value of the payload bucket starts with a checksum
	}

	if err := checkPayload(bucketTask, key, payload, v.payloadCRC); err != nil {
		return nil, err
	}
	return payload, nil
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

// taskKeySize is the length of a task's key, which is its ID.
const taskKeySize = 8

// taskKey returns the key of a task in the task and payload buckets. The payload's checksum also
// covers this key.
func taskKey(id task.ID) [taskKeySize]byte {
	var key [taskKeySize]byte
	binary.BigEndian.PutUint64(key[:], uint64(id))
	return key
}
