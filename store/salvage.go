package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/pages"
	"github.com/rowlock/rowlock/task"
)

// salvager is a pages.Visitor that copies the intact records of a damaged state file. The file is
// read with package pages, because bbolt does not validate the pages that it follows.
type salvager struct {
	repair *repair
	tx     *bbolt.Tx
	bytes  int     // bytes copied since the last commit
	found  digests // of the records that were reached, whether or not they are intact
}

// salvage copies the readable records to the new file. The repair can succeed only if they include
// the position and the counters.
func (r *repair) salvage() (err error) {
	s := &salvager{repair: r, found: digests{}}
	if s.tx, err = r.fresh.Begin(true); err != nil {
		return err
	}
	defer func() { _ = s.tx.Rollback() }()
	for _, name := range append(baseBuckets(), bucketMeta) {
		if _, err := s.tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return err
		}
	}
	err = pages.Salvage(r.source, s, func(bucket string, err error) {
		r.note("a part of bucket %q can't be read: %s", bucket, err)
	})
	if err != nil {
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

// countLosses compares the records that were reached with the digests that were stored with them.
func (s *salvager) countLosses() {
	r := s.repair
	for _, name := range dataBuckets() {
		found := cmp.Or(s.found[name], &digest{})
		written, err := readDigest(s.tx, name)
		if name == bucketTask {
			r.hadTasks = max(written.count, found.count)
		}
		switch {
		case name == bucketHistoryID || (err != nil && s.found[name] == nil): // rebuilt, or never written
		case err != nil:
			r.note("the number of records that bucket %q had is unknown: %s", name, err)
		case found.count < written.count:
			r.report.Records += int(written.count - found.count)
			r.note("bucket %q has lost %d of its %d records", name, written.count-found.count, written.count)
		case *found != written:
			r.note("bucket %q differs from what was written: some records are damaged or out of date", name)
		}
	}
}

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

func (s *salvager) Leaf(bucket string, key, value []byte, _ int) error {
	s.found[bucket].add(key, value)
	if bucket == bucketHistoryID { // the index is rebuilt later
		return nil
	}
	ids, err := verifyStandalone(bucket, key, value)
	if err != nil {
		return s.repair.quarantine.put(Quarantined{
			Bucket: bucket, Key: slices.Clone(key), Value: slices.Clone(value), Tasks: ids, Why: err.Error(),
		})
	}
	b := s.tx.Bucket([]byte(bucket))
	b.FillPercent = appendFill
	if err := b.Put(key, slices.Clone(value)); err != nil {
		return err
	}
	s.bytes += len(key) + len(value)
	if s.bytes < salvageStep {
		return nil
	}
	s.bytes = 0
	if err := s.tx.Commit(); err != nil {
		return err
	}
	s.tx, err = s.repair.fresh.Begin(true)
	return err
}

// verifyStandalone verifies a record without reading other records, and returns the ID of its task
// if known. Later steps match tasks with the payload bucket and verify the payloads of finished
// tasks.
func verifyStandalone(bucket string, k, v []byte) ([]task.ID, error) {
	switch bucket {
	case bucketTask:
		if len(k) != 8 {
			return nil, corrupt(bucket, k, "key is not a task key")
		}
		t, err := decodeTaskValue(k, v)
		if err == nil && !t.outside {
			err = checkPayload(bucket, k, t.payload, t.payloadCRC)
		}
		return []task.ID{taskID(k)}, err
	case bucketHistory:
		_, err := decodeChunk(k, v)
		return nil, err
	}
	_, err := unframe(bucket, k, v)
	if bucket == bucketPayload && len(k) == 8 {
		return []task.ID{taskID(k)}, err
	}
	return nil, err
}

// tasks quarantines tasks whose payload is lost, and payloads whose task is lost.
func (r *repair) tasks() error {
	return r.fresh.Update(func(tx *bbolt.Tx) error {
		tasks := tx.Bucket([]byte(bucketTask))
		payloads := tx.Bucket([]byte(bucketPayload))
		wanted := map[task.ID]struct{}{}
		var lost [][]byte
		err := tasks.ForEach(func(k, v []byte) error {
			t, err := decodeTaskValue(k, v)
			if err != nil || !t.outside {
				return err
			}
			wanted[taskID(k)] = struct{}{}
			if verifyTask(tx, k, v) != nil {
				lost = append(lost, slices.Clone(k))
			}
			return nil
		})
		if err != nil {
			return err
		}
		if err := r.moveToQuarantine(tasks, bucketTask, lost, "its payload is lost or damaged"); err != nil {
			return err
		}
		var alone [][]byte
		if err := payloads.ForEach(func(k, _ []byte) error {
			if _, ok := wanted[taskID(k)]; len(k) != 8 || !ok || tasks.Get(k) == nil {
				alone = append(alone, slices.Clone(k))
			}
			return nil
		}); err != nil {
			return err
		}
		return r.moveToQuarantine(payloads, bucketPayload, alone, "its task is lost or damaged")
	})
}

// moveToQuarantine moves the records with the given keys from b to the quarantine.
func (r *repair) moveToQuarantine(b *bbolt.Bucket, bucket string, keys [][]byte, why string) error {
	for _, k := range keys {
		x := Quarantined{Bucket: bucket, Key: slices.Clone(k), Value: slices.Clone(b.Get(k)), Why: why}
		if len(k) == 8 {
			x.Tasks = []task.ID{taskID(k)}
		}
		if err := errors.Join(r.quarantine.put(x), b.Delete(x.Key)); err != nil {
			return err
		}
	}
	return nil
}
