package store

import (
	"encoding/binary"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// crcSize is the size of the checksum that precedes each value.
const crcSize = 4

// checksum returns the CRC-32C of key and value. Including the key detects a value that appears
// under the wrong key.
func checksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Update(0, castagnoli, key), castagnoli, value)
}

// frame returns value prefixed with its checksum, allocated from a.
func frame(a *arena, key, value []byte) []byte {
	b := a.make(crcSize + len(value))
	copy(b[crcSize:], value)
	seal(key, b)
	return b
}

// seal fills in the first crcSize bytes of framed with the checksum of the value that follows them.
func seal(key, framed []byte) {
	binary.BigEndian.PutUint32(framed, checksum(key, framed[crcSize:]))
}

// unframe verifies the checksum of framed and returns the value without it.
func unframe(bucket string, key, framed []byte) ([]byte, error) {
	if len(framed) < crcSize {
		return nil, corrupt(bucket, key, "value is too short for a checksum")
	}
	value := framed[crcSize:]
	if binary.BigEndian.Uint32(framed) != checksum(key, value) {
		return nil, corrupt(bucket, key, "checksum doesn't match")
	}
	return value, nil
}
