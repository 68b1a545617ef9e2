package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// View is a read-only snapshot of the state file at one commit. Close it promptly, because pages
// that later commits free cannot be reused while it is open. A View is not safe for concurrent use.
//
// The methods in this file read the large values that the state machine leaves on disk: payloads,
// journal values, and the results of tasks that others depend on. They verify what they read. If a
// key is missing, they rule out damage (absent.go) before they return ErrNotFound. The history is
// read in finished.go and finished_scan.go.
type View struct {
	handle   *handle
	tx       *bbolt.Tx
	position Position
	live     *bbolt.Cursor // at the live task that was read last; nil before the first read
	looked   chunk         // the chunk of the last lookup in the history; empty before the first
	close    sync.Once

	erased   func(task.ID) bool // see IgnoreDamage; may be nil
	onDamage func(error)        // Options.OnDamage; may be nil
}

// View opens a view of the last commit. It returns ErrCorrupt if the file has lost that commit.
func (s *Store) View() (*View, error) {
	written := s.Position().Index // read first, so that the view cannot be older than this
	h, err := s.use()
	if err != nil {
		return nil, err
	}

	v := &View{handle: h, onDamage: s.options.OnDamage}
	err = v.guard(func() (err error) {
		if v.tx, err = h.db.Begin(false /* writable */); err != nil {
			return err
		}
		v.position, err = positionSince(v.tx, written)
		return err
	})
	if err == nil {
		return v, nil
	}

	err = fmt.Errorf("open view: %w", err)
	panickedInBegin := v.tx == nil && errors.Is(err, ErrCorrupt)
	if panickedInBegin && s.options.OnBroken != nil {
		s.options.OnBroken(err)
	}
	v.Close()
	return nil, err
}

// guard calls fn, which reads bbolt's pages, and converts a panic or memory fault into ErrCorrupt.
// It also reports any ErrCorrupt to Options.OnDamage.
func (v *View) guard(fn func() error) error {
	err := guard(fn)
	if v.onDamage != nil && errors.Is(err, ErrCorrupt) {
		v.onDamage(err)
	}
	return err
}

// Close releases the view. Further calls do nothing.
func (v *View) Close() {
	v.close.Do(func() {
		if v.tx != nil {
			_ = v.tx.Rollback()
		}
		v.handle.release()
	})
}

// Position returns the log position of the view.
func (v *View) Position() Position { return v.position }

// Payload returns a copy of a live task's payload. It returns ErrNotFound if there is no such live
// task, and ErrCorrupt if the task's record or payload is damaged.
func (v *View) Payload(id task.ID) (payload []byte, err error) {
	err = v.guard(func() error {
		payload, _, err = v.payload(id, maxPayload)
		return err
	})
	return payload, err
}

// PayloadUpTo is like Payload, but does not read a payload that is larger than limit. It then
// returns the payload's size in unread, which is otherwise 0.
func (v *View) PayloadUpTo(id task.ID, limit int) (payload []byte, unread int, err error) {
	err = v.guard(func() error {
		payload, unread, err = v.payload(id, limit)
		return err
	})
	return payload, unread, err
}

// LeasedPayload is like PayloadUpTo for a leased task. A failure task, which the cluster creates
// when a task with a failure handler becomes a dead letter, may not be in the file yet. Its payload
// is then read from that dead letter.
func (v *View) LeasedPayload(l *task.Leased, limit int) (payload []byte, unread int, err error) {
	payload, unread, err = v.PayloadUpTo(l.ID, limit)
	if errors.Is(err, ErrNotFound) && l.Failure != nil {
		return v.PayloadUpTo(l.Failure.ID, limit)
	}
	return payload, unread, err
}

// payload implements PayloadUpTo. It must be called under guard.
func (v *View) payload(id task.ID, limit int) (_ []byte, unread int, _ error) {
	key := taskKey(id)
	value := v.record(key[:])
	if value == nil {
		return nil, 0, fmt.Errorf("payload of task %s: %w", id, v.whyAbsent(bucketTask, key[:]))
	}
	stored, err := decodeTaskValue(key[:], value)
	if err != nil {
		return nil, 0, err
	}
	if stored.payloadLen > limit {
		return nil, stored.payloadLen, nil
	}

	mapped, err := stored.verifiedPayload(v.tx, key[:])
	if err != nil {
		return nil, 0, err
	}
	payload := make([]byte, len(mapped))
	copy(payload, mapped)
	return payload, 0, nil
}

// whyAbsent returns the error for a key that a search did not find: ErrCorrupt if damage may have
// hidden it, and otherwise ErrNotFound.
func (v *View) whyAbsent(bucket string, key []byte) error {
	return cmp.Or(v.confirmAbsent(bucket, key), ErrNotFound)
}

// record returns the stored value of a live task, or nil if there is none. It tries the next key
// before seeking, because consecutive lookups are usually for adjacent tasks.
func (v *View) record(key []byte) []byte {
	if v.live == nil {
		v.live = v.tx.Bucket([]byte(bucketTask)).Cursor()
	} else {
		next, value := v.live.Next()
		if bytes.Equal(next, key) {
			return value
		}
	}

	found, value := v.live.Seek(key)
	if !bytes.Equal(found, key) {
		return nil
	}
	return value
}

// Payload returns a copy of a live task's payload as of the last commit; see View.Payload.
func (s *Store) Payload(id task.ID) ([]byte, error) {
	v, err := s.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Payload(id)
}

// Size returns the exact number of bytes that WriteTo writes.
func (v *View) Size() int64 { return v.tx.Size() }

// WriteTo writes a copy of the state file at the view's commit to w. It reads from the file, not
// from the memory mapping.
func (v *View) WriteTo(w io.Writer) (int64, error) {
	n, err := v.tx.WriteTo(w)
	if err != nil {
		return n, fmt.Errorf("stream state file: %w", err)
	}
	return n, nil
}

// framed returns a record as it is stored, with its leading checksum, or nil if the record or its
// bucket does not exist.
func (v *View) framed(bucket string, key []byte) []byte {
	if b := v.tx.Bucket([]byte(bucket)); b != nil {
		return b.Get(key)
	}
	return nil
}

// JournalValues sets the values of those entries that have their value on disk. The entries are
// from a live task's journal, which records the task's steps, signals and similar progress.
//
// It returns ErrNotFound if a value is missing, and ErrCorrupt if its record is damaged.
func (v *View) JournalValues(id task.ID, entries []task.JournalEntry) error {
	bucket := bucketOf(task.KindJournalValue)
	return v.guard(func() error {
		for i := range entries {
			if !entries[i].OnDisk {
				continue
			}
			if err := v.readJournalValue(bucket, id, &entries[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// readJournalValue sets the value of one journal entry. It must be called under guard.
func (v *View) readJournalValue(bucket string, id task.ID, entry *task.JournalEntry) error {
	key := recordKey(task.KindJournalValue, entry.ValueKey(id))
	framed := v.framed(bucket, key)
	if framed == nil {
		missing := v.whyAbsent(bucket, key)
		return fmt.Errorf("value of journal entry %d of task %s: %w", entry.Number, id, missing)
	}

	record, err := unframe(bucket, key, framed)
	if err != nil {
		return err
	}
	if err := entry.SetValue(record); err != nil {
		return corrupt(bucket, key, "the value does not match its journal entry")
	}
	return nil
}

// FillValues adds the values that a task lacks because it has finished since the view's commit; see
// task.Task.LacksValues. A damaged value stays omitted, as it will be in the history.
func (v *View) FillValues(t *task.Task) error {
	get := func(key []byte) []byte { return v.framed(bucketOf(task.KindJournalValue), key) }
	ignoreDamage := func(error) {}
	return v.guard(func() error {
		t.FillValues(valueReader(get, ignoreDamage))
		return nil
	})
}

// valueReader reads journal values through get, which returns a stored record or nil. It reports a
// missing or corrupt one to damaged.
func valueReader(get func(key []byte) []byte, damaged func(error)) task.ValueReader {
	return func(key []byte) []byte {
		key = recordKey(task.KindJournalValue, key)
		record, err := unframe(bucketOf(task.KindJournalValue), key, get(key))
		if err != nil {
			damaged(err)
			return nil
		}
		return record
	}
}

// ParentResult returns a copy of the result of a finished task that live tasks depend on; see
// task.ParentOutcome.ResultOnDisk.
//
// It returns ErrNotFound if no live task depends on it, and ErrCorrupt if the record is damaged.
func (v *View) ParentResult(id task.ID) (result []byte, err error) {
	bucket := bucketOf(task.KindParent)
	idKey := taskKey(id)
	key := recordKey(task.KindParent, idKey[:])

	err = v.guard(func() error {
		framed := v.framed(bucket, key)
		if framed == nil {
			return fmt.Errorf("result of task %s: %w", id, v.whyAbsent(bucket, key))
		}
		record, err := unframe(bucket, key, framed)
		if err != nil {
			return err
		}

		mapped, err := task.ReadParentResult(record)
		if err != nil {
			return corrupt(bucket, key, "the outcome can't be decoded")
		}
		result = slices.Clone(mapped)
		return nil
	})
	return result, err
}
