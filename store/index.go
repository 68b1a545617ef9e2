package store

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// The history_id bucket is an index from task IDs to locations in the history.
//
// A run is the sequence of tasks that one checkpoint adds to the history of one queue. A group is a
// set of IDs that differ only in their low ten bits. Each index value lists the tasks of one group
// in one run. IDs are assigned in order and tasks finish in roughly that order, so even a large run
// needs few values.
//
// The key is the group, the queue number and the run's first sequence number. A task's distance is
// its sequence number minus the run's first. The value is a checksum followed by:
//
//	largest distance(4)
//	for each task, by ascending ID: low bits of the ID(2), distance(4)
//
// Invariant: the chunk that holds the task at the largest distance records the same run and
// contains an ID of the group. Trimming that chunk can therefore compute the key and delete the
// value.
const (
	groupBits  = 10
	indexHead  = crcSize + 4
	indexEntry = 2 + 4
)

// indexKey returns a key of the history_id bucket.
func indexKey(group uint64, queue uint32, run uint64) [20]byte {
	var k [20]byte
	binary.BigEndian.PutUint64(k[:], group)
	binary.BigEndian.PutUint32(k[8:], queue)
	binary.BigEndian.PutUint64(k[12:], run)
	return k
}

// location is the position of a finished task in the history.
type location struct {
	id       task.ID
	queue    uint32
	run      uint64
	distance uint32
}

// sortLocations sorts locations by index key, then by ID, and then newest first.
func sortLocations(p []location) {
	slices.SortFunc(p, func(a, b location) int {
		return cmp.Or(cmp.Compare(a.id>>groupBits, b.id>>groupBits), cmp.Compare(a.queue, b.queue),
			cmp.Compare(a.run, b.run), cmp.Compare(a.id, b.id), cmp.Compare(b.distance, a.distance))
	})
}

// latestLocations reduces sorted locations to the newest one for each task in a run. A task has
// several if it finished, was deleted and imported, and finished again between two checkpoints.
func latestLocations(p []location) []location {
	return slices.CompactFunc(p, func(a, b location) bool { return a.id == b.id && sameIndexKey(a, b) })
}

// sameIndexKey reports whether two locations are stored under the same index key.
func sameIndexKey(a, b location) bool {
	return a.id>>groupBits == b.id>>groupBits && a.queue == b.queue && a.run == b.run
}

// encodeIndex returns the index value for sorted locations that share one key.
func encodeIndex(a *arena, key []byte, places []location) []byte {
	b := a.make(indexHead + len(places)*indexEntry)
	var largest uint32
	for i, p := range places {
		e := b[indexHead+i*indexEntry:]
		binary.BigEndian.PutUint16(e, uint16(p.id&(1<<groupBits-1)))
		binary.BigEndian.PutUint32(e[2:], p.distance)
		largest = max(largest, p.distance)
	}
	binary.BigEndian.PutUint32(b[crcSize:], largest)
	seal(key, b)
	return b
}

// index is a decoded value of the history_id bucket.
type index struct {
	largest uint32
	entries []byte
}

func decodeIndex(key, b []byte) (index, error) {
	v, err := unframe(bucketHistoryID, key, b)
	if err != nil {
		return index{}, err
	}
	if len(key) != 20 || len(v) < indexHead-crcSize+indexEntry || (len(v)-4)%indexEntry != 0 {
		return index{}, corrupt(bucketHistoryID, key, "size is out of bounds")
	}
	return index{largest: binary.BigEndian.Uint32(v), entries: v[4:]}, nil
}

// find returns the distance of the task with the given ID, which must be in the value's group.
func (x index) find(id task.ID) (uint32, bool) {
	low := uint16(id & (1<<groupBits - 1))
	for e := x.entries; len(e) > 0; e = e[indexEntry:] {
		if binary.BigEndian.Uint16(e) == low {
			return binary.BigEndian.Uint32(e[2:]), true
		}
	}
	return 0, false
}
