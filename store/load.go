package store

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/task"
)

// Load builds the state machine from the state file. Payloads stay on disk and are verified when
// they are read. Load returns task.ErrNewerLevel if the state has an unsupported feature level.
func (s *Store) Load() (*task.Machine, Position, error) {
	v, err := s.View()
	if err != nil {
		return nil, Position{}, err
	}
	defer v.Close()
	m, err := v.Machine(cmp.Or(s.options.SupportedLevel, task.SupportedLevel))
	if err != nil {
		return nil, Position{}, fmt.Errorf("load %s: %w", s.dir.State(), err)
	}
	return m, v.position, nil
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
		bucket := bucketOf(kind)
		var key, value []byte
		decode := func(k, framed []byte) (err error) {
			if len(k) == 0 || k[0] != byte(kind) {
				return corrupt(bucket, k, "key is not valid for this record kind")
			}
			key = k[1:]
			value, err = unframe(bucket, k, framed)
			return err
		}
		if err := v.each(bucket, decode, func() error { return l.Record(kind, key, value) }); err != nil {
			return err
		}
	}
	return v.loadTasks(l)
}

const (
	// loadBatch is the number of tasks per decoded batch. loadAhead is the number of batches that
	// can wait for the loader.
	loadBatch = 512
	loadAhead = 4
)

// loadTasks passes the live tasks to l. A separate goroutine reads, verifies and decodes them ahead
// of the loader.
func (v *View) loadTasks(l loader) error {
	decoded := make(chan []task.LoadedTask, loadAhead)
	spare := make(chan []task.LoadedTask, loadAhead+2)
	for range cap(spare) {
		spare <- make([]task.LoadedTask, 0, loadBatch)
	}
	stop := make(chan struct{})
	var reading error // valid once decoded is closed
	go func() {
		defer close(decoded)
		reading = v.decodeTasks(decoded, spare, stop)
	}()
	var err error
	for batch := range decoded {
		for i := 0; i < len(batch) && err == nil; i++ {
			if err = l.Task(&batch[i]); err != nil {
				close(stop)
			}
		}
		spare <- batch[:0]
	}
	return cmp.Or(err, reading)
}

// errStopped ends decodeTasks after the loader has failed.
var errStopped = errors.New("stopped")

// decodeTasks sends the live tasks in batches, reusing the slices that it receives from spare.
func (v *View) decodeTasks(to chan<- []task.LoadedTask, spare <-chan []task.LoadedTask, stop <-chan struct{}) error {
	batch := <-spare
	decode := func(k, b []byte) error {
		if len(k) != 8 {
			return corrupt(bucketTask, k, "key is not a task key")
		}
		t, err := decodeTaskValue(k, b)
		if err == nil {
			batch = append(batch, task.LoadedTask{ID: taskID(k), Record: t.record, PayloadLen: t.payloadLen})
		}
		return err
	}
	err := v.each(bucketTask, decode, func() error {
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
	})
	to <- batch
	return err
}

// each iterates over a bucket in key order, without its garbage. For each record it calls decode
// under guard, and then take outside guard, so that a panic in the caller's code is not reported as
// corruption.
func (v *View) each(bucket string, decode func(k, value []byte) error, take func() error) error {
	var c *cursor
	var k, value []byte
	var isGarbage func(key []byte) bool
	step := func() (err error) {
		if c == nil {
			b := v.tx.Bucket([]byte(bucket))
			if b == nil { // no record of this kind has been written
				return nil
			}
			if isGarbage, err = garbageIn(v.tx, bucket); err != nil {
				return err
			}
			c = newCursor(b, passValues, false)
			k, value = c.First()
		} else {
			k, value = c.Next()
		}
		for k != nil && isGarbage(k) {
			k, value = c.Next()
		}
		if k == nil {
			return nil
		}
		return decode(k, value)
	}
	for {
		if err := v.guard(step); err != nil || k == nil {
			return err
		}
		if err := take(); err != nil {
			return err
		}
	}
}
