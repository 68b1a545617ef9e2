package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
	"github.com/rowlock/rowlock/task"
)

// This file has the step of a repair (repair.go) that fills the new state file. The step copies
// each record of the damaged file that is reachable and matches its checksum. It puts the other
// reachable records in the quarantine, the directory in which a repair keeps what it drops.
//
// A large payload is stored separately from its task, so either one can be lost without the other.
// After the copy, quarantineUnpaired moves the remaining record of such a pair to the quarantine.

// salvager is a pages.Visitor that copies the intact records of a damaged state file. The file is
// read with package pages, because bbolt does not validate the pages that it follows.
type salvager struct {
	repair *repair
	tx     *bbolt.Tx // on the new file; replaced after each salvageStep bytes
	bytes  int       // bytes copied since the last commit
	found  digests   // of the records that were reached, whether or not they are intact
}

// salvage copies the readable records to the new file. The repair can succeed only if they include
// the file's log position and the state machine's counters.
func (r *repair) salvage() (err error) {
	s := &salvager{repair: r, found: digests{}}
	if s.tx, err = r.fresh.Begin(true /* writable */); err != nil {
		return err
	}
	defer func() { _ = s.tx.Rollback() }()

	for _, name := range append(baseBuckets(), bucketMeta) {
		if _, err := s.tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return err
		}
	}

	noteLoss := func(bucket string, err error) {
		r.note("a part of bucket %q can't be read: %s", bucket, err)
	}
	if err := pages.Salvage(r.source, s, noteLoss); err != nil {
		if r.ctx.Err() != nil || errors.Is(disk.NoSpace(err), ErrNoSpace) {
			return err // of the copy, not of the damaged file
		}
		return fmt.Errorf("%w (%w)", ErrBeyondRepair, err)
	}

	meta := s.tx.Bucket([]byte(bucketMeta))
	if r.position, err = decodePosition(meta.Get(keyPosition)); err != nil {
		return fmt.Errorf("%w (%w)", ErrBeyondRepair, err)
	}
	s.countLosses()
	if err := r.dropGarbage(s.tx); err != nil {
		return err
	}
	return s.tx.Commit()
}

// countLosses adds the lost records to the report. For each bucket, it compares the records that
// were reached with the stored digest, which has the number of records and the sum of their hashes.
func (s *salvager) countLosses() {
	r := s.repair
	for _, name := range dataBuckets() {
		found := cmp.Or(s.found[name], &digest{})
		written, err := readDigest(s.tx, name)
		if name == bucketTask {
			r.hadTasks = max(written.count, found.count)
		}

		switch {
		case name == bucketHistoryID:
			// The index is rebuilt, so nothing is lost with it.
		case err != nil && s.found[name] == nil:
			// The file has neither the bucket nor its digest: no such record was ever written.
		case err != nil:
			r.report.uncounted = true
			r.note("the number of records that bucket %q had is unknown: %s", name, err)
		case found.count < written.count:
			lost := written.count - found.count
			r.report.Records += int(lost)
			r.note("bucket %q has lost %d of its %d records", name, lost, written.count)
		case *found != written:
			r.report.uncounted = true
			r.note(
				"bucket %q differs from what was written: some records are damaged or out of date",
				name)
		}
	}
}

// Bucket creates the bucket in the new file, and asks for whole values.
func (s *salvager) Bucket(name string) (int, error) {
	if name != bucketMeta && !slices.Contains(dataBuckets(), name) {
		return 0, fmt.Errorf("%w: unknown bucket %q", ErrCorrupt, name)
	}
	s.found[name] = &digest{}
	_, err := s.tx.CreateBucketIfNotExists([]byte(name))
	return math.MaxInt32, err
}

// salvageStep is the number of bytes to copy per transaction.
const salvageStep = 8 << 20

// Leaf copies a record to the new file, or quarantines it if it is damaged. value is valid only
// during the call, but bbolt needs it until the commit, so it is cloned.
func (s *salvager) Leaf(bucket string, key, value []byte, _ int) error {
	s.found[bucket].add(key, value)
	if bucket == bucketHistoryID {
		return nil // the index is rebuilt later
	}

	ids, err := verifyStandalone(bucket, key, value)
	if err != nil {
		return s.repair.quarantine.put(Quarantined{
			Bucket: bucket,
			Key:    slices.Clone(key),
			Value:  slices.Clone(value),
			Tasks:  ids,
			Why:    err.Error(),
		})
	}

	target := s.tx.Bucket([]byte(bucket))
	target.FillPercent = appendFill // the keys arrive in order
	if err := target.Put(key, slices.Clone(value)); err != nil {
		return err
	}
	s.bytes += len(key) + len(value)
	if s.bytes < salvageStep {
		return nil
	}
	return s.nextTransaction()
}

// nextTransaction commits what has been copied, and begins another transaction. After an error,
// s.tx is still the old transaction, because salvage rolls it back on return.
func (s *salvager) nextTransaction() error {
	s.bytes = 0
	if err := s.tx.Commit(); err != nil {
		return err
	}

	next, err := s.repair.fresh.Begin(true /* writable */)
	if err != nil {
		return err
	}
	s.tx = next
	return nil
}

// verifyStandalone verifies a record without reading other records, and returns the ID of its task
// if known. Later steps match tasks with the payload bucket and verify the payloads of finished
// tasks.
func verifyStandalone(bucket string, key, value []byte) ([]task.ID, error) {
	switch bucket {
	case bucketTask:
		if len(key) != taskKeySize {
			return nil, corrupt(bucket, key, "key is not a task key")
		}
		return []task.ID{taskID(key)}, verifyValue(bucket, key, value)
	case bucketHistory:
		_, err := decodeChunk(key, value)
		return nil, err
	}

	_, err := unframe(bucket, key, value)
	if bucket == bucketPayload && len(key) == taskKeySize {
		return []task.ID{taskID(key)}, err
	}
	return nil, err
}

// quarantineUnpaired quarantines tasks whose payload is lost, and payloads whose task is lost.
func (r *repair) quarantineUnpaired() error {
	return r.fresh.Update(func(tx *bbolt.Tx) error {
		owners, err := r.quarantineTasksWithoutPayload(tx)
		if err != nil {
			return err
		}
		return r.quarantinePayloadsWithoutTask(tx, owners)
	})
}

// quarantineTasksWithoutPayload checks the tasks whose payload should be in the payload bucket. It
// returns the IDs of all such tasks, including those that it has quarantined.
func (r *repair) quarantineTasksWithoutPayload(tx *bbolt.Tx) (map[task.ID]bool, error) {
	tasks := tx.Bucket([]byte(bucketTask))
	owners := map[task.ID]bool{}

	var lost [][]byte
	err := tasks.ForEach(func(key, value []byte) error {
		stored, err := decodeTaskValue(key, value)
		if err != nil || !stored.outside {
			return err
		}
		owners[taskID(key)] = true
		if verifyTask(tx, key, value) != nil {
			lost = append(lost, slices.Clone(key))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return owners, r.moveToQuarantine(tasks, bucketTask, lost, "its payload is lost or damaged")
}

// quarantinePayloadsWithoutTask quarantines each payload unless its task is among owners, the
// result of quarantineTasksWithoutPayload, and is still in the file.
func (r *repair) quarantinePayloadsWithoutTask(tx *bbolt.Tx, owners map[task.ID]bool) error {
	tasks := tx.Bucket([]byte(bucketTask))
	payloads := tx.Bucket([]byte(bucketPayload))

	var orphans [][]byte
	err := payloads.ForEach(func(key, _ []byte) error {
		hadOwner := len(key) == taskKeySize && owners[taskID(key)]
		if !hadOwner || tasks.Get(key) == nil {
			orphans = append(orphans, slices.Clone(key))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.moveToQuarantine(payloads, bucketPayload, orphans, "its task is lost or damaged")
}

// moveToQuarantine moves the records with the given keys from the named bucket to the quarantine.
func (r *repair) moveToQuarantine(from *bbolt.Bucket, name string, keys [][]byte, why string) error {
	for _, key := range keys {
		record := Quarantined{
			Bucket: name,
			Key:    slices.Clone(key),
			Value:  slices.Clone(from.Get(key)),
			Why:    why,
		}
		if len(key) == taskKeySize {
			record.Tasks = []task.ID{taskID(key)}
		}

		putErr := r.quarantine.put(record)
		deleteErr := from.Delete(record.Key)
		if err := errors.Join(putErr, deleteErr); err != nil {
			return err
		}
	}
	return nil
}
