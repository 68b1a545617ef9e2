package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// This file has the part of a check (check.go) that reads the state file. It has three phases:
//
//   - pages: the file has the layout that bbolt writes, and each bucket matches its digest.
//   - records: each record matches its checksum, and the history of finished tasks (chunk.go)
//     agrees with its index (index.go).
//   - state: the records load into a state machine whose invariants hold.
//
// The history stores each queue's finished tasks in chunks of consecutive sequence numbers. Each
// index value locates the tasks of one group (IDs that differ only in their low bits) in one run
// (the tasks that one checkpoint added to one queue's history).
//
// Damage is added to the report. A finding is grave if the member must not serve. The methods of
// check return an error only if they cannot continue.

// checkStateFile checks the state file at path. file is its name in findings.
func (c *check) checkStateFile(file, path string) error {
	c.Progress("pages")
	found := digests{}
	if err := checkPages(path, found); err != nil {
		return c.addIfStructural(file, err)
	}

	db, err := openBolt(path, readOnlyOptions())
	if err != nil {
		return c.addIfStructural(file, openError(path, err))
	}
	h := newHandle(db)
	defer h.retire()

	var tx *bbolt.Tx
	err = guard(func() (err error) {
		if tx, err = db.Begin(false /* writable */); err != nil {
			return err
		}
		c.Position, err = readPosition(tx)
		return err
	})
	if tx != nil {
		defer func() { _ = tx.Rollback() }()
	}
	if err != nil {
		return c.addIfStructural(file, err)
	}

	err = guard(func() error { return found.compare(tx.Bucket([]byte(bucketMeta))) })
	if err != nil {
		c.addGrave(file, partDigests, err.Error())
	}

	c.Progress("records")
	if index := found[bucketHistoryID]; index != nil {
		c.unconfirmed = index.count
	}
	if err := c.records(file, tx); err != nil {
		return err
	}

	c.Progress("state")
	return c.checkMachine(file, &View{handle: h, tx: tx, position: c.Position})
}

// records verifies each record of a state file, and checks the history and its index against each
// other.
func (c *check) records(file string, tx *bbolt.Tx) error {
	for _, name := range append(dataBuckets(), bucketMeta) {
		bucket := tx.Bucket([]byte(name))
		if bucket == nil { // no record of this kind has been written
			continue
		}

		err := guard(func() error { return c.checkBucketRecords(file, tx, name, bucket) })
		if err != nil && c.ctx.Err() != nil {
			return c.ctx.Err()
		}
		if err != nil {
			c.addGrave(file, name, err.Error())
		}
	}
	return nil
}

// cancelCheckEvery is the number of records after which a check looks at its context.
const cancelCheckEvery = 4096

// checkBucketRecords verifies the records of one bucket. It must be called under guard, which turns
// a panic on a damaged page into an error.
func (c *check) checkBucketRecords(
	file string, tx *bbolt.Tx, name string, bucket *bbolt.Bucket,
) error {
	// Garbage is the records that an unfinished checkpoint has left. The error is ignored, because
	// a damaged list of garbage is reported with the meta bucket, and again when the state is
	// loaded.
	isGarbage, _ := garbageIn(tx, name)
	holdsTasks := name == bucketTask || name == bucketPayload || name == bucketHistory

	var previous chunk
	return forEach(bucket, passValues, func(key, value []byte) error {
		if isGarbage(key) {
			return nil
		}
		c.Records++
		if c.Records%cancelCheckEvery == 0 && c.ctx.Err() != nil {
			return c.ctx.Err()
		}
		if name == bucketHistoryID && c.unconfirmed == 0 {
			return nil // the pass over the history has confirmed every index value
		}

		tasks, err := verifyRecord(tx, name, key, value)
		if name == bucketHistory && err == nil {
			tasks, err = c.checkChunk(tx, &previous, key, value)
		}
		if err != nil {
			c.add(Finding{
				File:  file,
				Part:  name,
				Tasks: tasks,
				Text:  err.Error(),
				Grave: !holdsTasks,
			})
		}
		return nil
	})
}

// verifyRecord verifies the checksums of one record. It also returns the IDs of the tasks in the
// record, if they can be determined.
func verifyRecord(tx *bbolt.Tx, bucket string, key, value []byte) ([]task.ID, error) {
	switch bucket {
	case bucketTask:
		if len(key) != taskKeySize {
			return nil, corrupt(bucket, key, "key is not a task key")
		}
		return []task.ID{taskID(key)}, verifyTask(tx, key, value)
	case bucketPayload:
		return verifyPayloadRecord(tx, key, value)
	case bucketHistory:
		return chunkIDs(key, value), verifyChunk(key, value)
	case bucketHistoryID:
		return nil, verifyIndex(tx, key, value)
	}
	_, err := unframe(bucket, key, value)
	return nil, err
}

// verifyPayloadRecord is verifyRecord for the payload bucket, where each record must belong to a
// live task.
func verifyPayloadRecord(tx *bbolt.Tx, key, value []byte) ([]task.ID, error) {
	var ids []task.ID
	isTaskKey := len(key) == taskKeySize
	if isTaskKey {
		ids = []task.ID{taskID(key)}
	}

	if _, err := unframe(bucketPayload, key, value); err != nil {
		return ids, err
	}
	if !isTaskKey || tx.Bucket([]byte(bucketTask)).Get(key) == nil {
		return ids, corrupt(bucketPayload, key, "it belongs to no task")
	}
	return ids, nil
}

// chunkIDs returns the IDs of up to maxNamed tasks of a chunk, or nil if it cannot be decoded.
func chunkIDs(key, value []byte) (ids []task.ID) {
	c, err := decodeChunk(key, value)
	if err != nil {
		return nil
	}
	for i := range min(c.count(), maxNamed) {
		ids = append(ids, c.id(i))
	}
	return ids
}

// verifyIndex checks that the last location in an index value refers to a chunk of the same run and
// to a task of the same ID group. Trimming, which deletes the oldest chunks, depends on this
// invariant: it computes the key of the index value to delete from that chunk (index.go).
func verifyIndex(tx *bbolt.Tx, key, value []byte) error {
	locations, err := decodeIndex(key, value)
	if err != nil {
		return err
	}
	group := binary.BigEndian.Uint64(key)
	queue := binary.BigEndian.Uint32(key[8:])
	run := binary.BigEndian.Uint64(key[12:])
	last := run + uint64(locations.largest)

	view := &View{tx: tx}
	c, found, err := view.historyOf(queue, lookUp, false /* backwards */).atOrBefore(last)
	if err != nil {
		return nil //nolint:nilerr // the chunk is a finding of its own
	}

	if found && c.has(last) && c.run == run {
		id := c.id(c.position(last))
		if uint64(id>>groupBits) == group {
			return nil
		}
	}
	return corrupt(bucketHistoryID, key, "it points to no history chunk")
}

// checkChunk checks that a chunk directly follows the previous chunk of its queue, and that its
// tasks are indexed. It updates previous.
func (c *check) checkChunk(tx *bbolt.Tx, previous *chunk, key, value []byte) ([]task.ID, error) {
	current, err := decodeChunk(key, value)
	if err != nil {
		return nil, err
	}
	before := *previous
	*previous = chunk{
		queue:   current.queue,
		first:   current.first,
		run:     current.run,
		entries: append([]byte(nil), current.entries...),
	}

	seen, known := c.chunks[current.queue]
	if !known {
		seen.first = current.first
	}
	seen.next = current.last() + 1
	c.chunks[current.queue] = seen

	sameQueue := before.entries != nil && before.queue == current.queue
	if sameQueue && before.last()+1 != current.first {
		return nil, gap(before, current)
	}
	return c.checkIndexed(tx, current)
}

// checkIndexed checks that the index contains each task of a chunk that has not been trimmed or
// deleted. It returns the missing tasks.
func (c *check) checkIndexed(tx *bbolt.Tx, current chunk) ([]task.ID, error) {
	view := &View{tx: tx}
	watermark, err := view.mark(current.queue) // tasks with lower sequence numbers are trimmed
	if err != nil {
		return nil, nil //nolint:nilerr // a damaged watermark is a finding of its own
	}
	if c.index == nil {
		c.index = newCursor(tx.Bucket([]byte(bucketHistoryID)), passValues, false /* backwards */)
	}

	var missing []task.ID
	var locations index // the index value of the current task's group
	var readable bool   // whether that value exists and is intact
	for i := range current.count() {
		id := current.id(i)
		sequence := current.first + uint64(i)

		group := id >> groupBits
		if i == 0 || group != current.id(i-1)>>groupBits {
			key := indexKey(uint64(group), current.queue, current.run)
			locations, err = decodeIndex(key[:], c.index.get(key[:]))
			readable = err == nil
		}
		if readable && current.run+uint64(locations.largest) == sequence {
			c.unconfirmed--
		}

		deleted, tombstoneErr := view.deleted(current.queue, sequence)
		if sequence < watermark || deleted || tombstoneErr != nil {
			continue
		}
		if readable {
			// The index has only the newest location of a task that finished twice in one run.
			distance, found := locations.find(id)
			if found && current.run+uint64(distance) >= sequence {
				continue
			}
		}
		if len(missing) < maxNamed {
			missing = append(missing, id)
		}
	}

	if len(missing) > 0 {
		return missing, fmt.Errorf("%w: the index is missing tasks of the history", ErrCorrupt)
	}
	return nil, nil
}

// checkMachine loads the state machine, verifies its invariants and derived data, and checks each
// queue against its stored history.
func (c *check) checkMachine(file string, view *View) error {
	m, err := view.Machine(cmp.Or(c.SupportedLevel, task.SupportedLevel))
	if errors.Is(err, task.ErrNewerLevel) {
		return err
	}
	if err != nil {
		c.addGrave(file, "state", "it can't be loaded: "+err.Error())
		return nil //nolint:nilerr // it is a finding
	}
	c.Hash = m.Hash()
	c.LiveTasks = m.View().LiveTasks()
	c.Loaded = true

	for _, problem := range m.Check(c.Most) {
		finding := Finding{File: file, Part: problem.Part, Text: problem.Text, Grave: true}
		if problem.ID != 0 {
			finding.Tasks = []task.ID{problem.ID}
		}
		c.add(finding)
	}
	c.loaded = m

	forEachQueue(m.View(), func(queue *task.Queue) { c.checkHistory(file, queue) })
	return c.ctx.Err()
}

// forEachQueue calls visit for each queue, in the order of their names.
func forEachQueue(state task.View, visit func(*task.Queue)) {
	const pageSize = 1000
	after := ""
	for {
		queues := state.Queues(after, pageSize)
		for i := range queues {
			visit(&queues[i])
			after = queues[i].Name
		}
		if len(queues) < pageSize {
			return
		}
	}
}

// checkHistory checks that the stored chunks cover the history range that the state records for a
// queue.
func (c *check) checkHistory(file string, queue *task.Queue) {
	want := span{first: queue.History.First, next: queue.History.Next}
	have := c.chunks[queue.Number]
	covered := have.first <= want.first && have.next >= want.next
	if want.empty() || covered {
		return
	}

	text := fmt.Sprintf("queue %s has the finished tasks %d to %d, but the file has %d to %d",
		queue.Name, want.first, want.next-1, have.first, max(have.next, 1)-1)
	c.add(Finding{File: file, Part: bucketHistory, Text: text})
}
