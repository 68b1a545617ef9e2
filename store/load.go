package store

import (
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// This file builds the state machine from the state file. It passes the records of each kind to a
// task.Loader, and then the live (unfinished) tasks. Finished tasks are not loaded.
//
// The tasks go through a pipeline: one goroutine reads, verifies and decodes them in batches, while
// the caller's goroutine adds earlier batches to the machine.

// Load builds the state machine from the state file. Payloads stay on disk and are verified when
// they are read. Load returns task.ErrNewerLevel if the state has an unsupported feature level.
func (s *Store) Load() (*task.Machine, Position, error) {
	view, err := s.View()
	if err != nil {
		return nil, Position{}, err
	}
	defer view.Close()

	m, err := view.Machine(cmp.Or(s.options.SupportedLevel, task.SupportedLevel))
	if err != nil {
		return nil, Position{}, fmt.Errorf("load %s: %w", s.dir.State(), err)
	}
	return m, view.position, nil
}

// Machine builds the state machine from the view. Payloads stay on disk and are verified when they
// are read. Machine returns task.ErrNewerLevel if the state's feature level is higher than
// supported.
func (v *View) Machine(supported uint32) (*task.Machine, error) {
	l := task.NewLoader(supported)
	if err := v.load(l); err != nil {
		return nil, err
	}
	return l.Machine()
}

// loader receives the records of a state file. task.Loader implements it. The slices are valid only
// during each call.
type loader interface {
	Record(k task.Kind, key, value []byte) error
	Task(t *task.LoadedTask) error
}

// load passes all records and live tasks to l, in the order that task.Loader requires.
func (v *View) load(l loader) error {
	for _, kind := range task.Kinds {
		if err := v.loadRecords(l, kind); err != nil {
			return err
		}
	}
	return v.loadTasks(l)
}

// loadRecords passes the records of one kind to l.
func (v *View) loadRecords(l loader, kind task.Kind) error {
	bucket := bucketOf(kind)

	var machineKey, record []byte
	decode := func(key, framed []byte) (err error) {
		// A stored key is the kind, followed by the machine's key.
		if len(key) == 0 || key[0] != byte(kind) {
			return corrupt(bucket, key, "key is not valid for this record kind")
		}
		machineKey = key[1:]
		record, err = unframe(bucket, key, framed)
		return err
	}
	take := func() error { return l.Record(kind, machineKey, record) }
	return v.each(bucket, decode, take)
}

const (
	loadBatch = 512 // tasks per decoded batch
	loadAhead = 4   // batches that can wait for the loader
)

// loadTasks passes the live tasks to l. A separate goroutine reads, verifies and decodes them ahead
// of the loader.
func (v *View) loadTasks(l loader) error {
	// The batches circulate between the goroutines. Up to loadAhead batches wait in decoded, and
	// each of the two goroutines works on one more.
	decoded := make(chan []task.LoadedTask, loadAhead)
	spare := make(chan []task.LoadedTask, loadAhead+2)
	for range cap(spare) {
		spare <- make([]task.LoadedTask, 0, loadBatch)
	}

	stop := make(chan struct{})
	var readErr error // valid once decoded is closed
	go func() {
		defer close(decoded)
		readErr = v.decodeTasks(decoded, spare, stop)
	}()

	// After an error, the loop still receives batches, and so waits for the goroutine to end.
	var loadErr error
	for batch := range decoded {
		for i := 0; i < len(batch) && loadErr == nil; i++ {
			loadErr = l.Task(&batch[i])
			if loadErr != nil {
				close(stop)
			}
		}
		spare <- batch[:0]
	}
	return cmp.Or(loadErr, readErr)
}

// errStopped ends decodeTasks after the loader has failed.
var errStopped = errors.New("stopped")

// decodeTasks sends the live tasks in batches, reusing the slices that it receives from spare.
func (v *View) decodeTasks(
	to chan<- []task.LoadedTask,
	spare <-chan []task.LoadedTask,
	stop <-chan struct{},
) error {
	batch := <-spare

	decode := func(key, value []byte) error {
		if len(key) != taskKeySize {
			return corrupt(bucketTask, key, "key is not a task key")
		}
		stored, err := decodeTaskValue(key, value)
		if err != nil {
			return err
		}
		batch = append(batch, task.LoadedTask{
			ID:         taskID(key),
			Record:     stored.record,
			PayloadLen: stored.payloadLen,
		})
		return nil
	}

	take := func() error {
		batch[len(batch)-1].Decode()
		if len(batch) < loadBatch {
			return nil
		}
		select {
		case <-stop:
			return errStopped
		case to <- batch:
			batch = <-spare
			return nil
		}
	}

	err := v.each(bucketTask, decode, take)
	to <- batch // the last one, which may be partly filled
	return err
}

// each iterates over a bucket in key order, without the garbage records that an unfinished
// checkpoint has left.
//
// For each record it calls decode and then take. decode runs under guard, which turns a panic on a
// damaged page into ErrCorrupt. take runs outside guard, so that a panic in the caller's code is
// not reported as corruption.
func (v *View) each(bucket string, decode func(key, value []byte) error, take func() error) error {
	records := stateCursor{tx: v.tx, bucket: bucket}
	found := false
	decodeNext := func() error {
		key, value, err := records.next()
		found = key != nil
		if err != nil || !found {
			return err
		}
		return decode(key, value)
	}

	for {
		if err := v.guard(decodeNext); err != nil || !found {
			return err
		}
		if err := take(); err != nil {
			return err
		}
	}
}

// stateCursor iterates over the records of a bucket that belong to the state. It skips the garbage
// that an unfinished checkpoint has left (garbage.go).
type stateCursor struct {
	tx     *bbolt.Tx
	bucket string

	// The first call of next sets these.
	cursor    *cursor
	isGarbage func(key []byte) bool
}

// next returns the next record, or a nil key at the end. It must be called under guard.
func (c *stateCursor) next() (key, value []byte, err error) {
	if c.cursor == nil {
		bucket := c.tx.Bucket([]byte(c.bucket))
		if bucket == nil { // no record of this kind has been written
			return nil, nil, nil
		}
		if c.isGarbage, err = garbageIn(c.tx, c.bucket); err != nil {
			return nil, nil, err
		}
		c.cursor = newCursor(bucket, passValues, false /* backwards */)
		key, value = c.cursor.First()
	} else {
		key, value = c.cursor.Next()
	}

	for key != nil && c.isGarbage(key) {
		key, value = c.cursor.Next()
	}
	return key, value, nil
}
