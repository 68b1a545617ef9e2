package task

import "hash/crc32"

// This file stores the payloads of live tasks. A record always has its payload's length and
// checksum. The bytes are in the arena (arena.go) at record.payload, and count toward
// Machine.resident. Once a checkpoint has written them to the state file, they may be evicted.
// record.payload is then 0, as it is for an empty payload.

// castagnoli is the table of CRC-32C, the checksum of payloads and journal values.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// takePayload stores a copy of payload for a task that has none.
func (m *Machine) takePayload(rec *record, payload []byte) {
	if n := len(payload); n > 0 {
		rec.payload = m.arena.Put(payload)
		rec.payloadLen = uint32(n)
		rec.payloadSum = crc32.Checksum(payload, castagnoli)
		m.resident += n
	}
}

// replacePayload replaces the payload of a waiting task or dead letter.
func (m *Machine) replacePayload(queue *queue, rec *record, payload []byte) {
	if countsForQuota(rec.state) {
		queue.bytes += uint64(len(payload)) - uint64(rec.payloadLen)
		m.batches.recheckWaiters(queue)
	}

	if rec.payload != 0 {
		m.resident -= int(rec.payloadLen)
		m.arena.Release(rec.payload)
	}
	rec.payload = 0
	rec.payloadLen = 0
	rec.payloadSum = 0
	rec.flags &^= flagPayloadOnDisk // the state file has the old payload

	m.takePayload(rec, payload)
	m.dirty.bytes += len(payload)
}
