package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// start opens the files of a directory as a member does, and closes them again.
func start(dir string) error {
	s, err := Open(testOptions(dir))
	if err != nil {
		return err
	}
	defer s.Close()
	if _, _, err := LoadIdentity(dir); err != nil {
		return err
	}
	if _, _, err := s.Load(); err != nil {
		return err
	}
	l, err := OpenLog(testOptions(dir))
	if err != nil {
		return err
	}
	defer l.Close()
	_, err = l.Reconcile(s.Position())
	return err
}

// editFile changes the bytes of a file in place.
func editFile(t *testing.T, path string, edit func(b []byte)) {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	edit(b)
	must(t, os.WriteFile(path, b, 0o600))
}

// editBolt changes a bbolt file in one transaction.
func editBolt(t *testing.T, path string, edit func(tx *bbolt.Tx) error) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, boltOptions(0))
	must(t, err)
	must(t, errors.Join(db.Update(edit), db.Close()))
}

func putMeta(tx *bbolt.Tx, key, value []byte) error {
	return tx.Bucket([]byte(bucketMeta)).Put(key, frame(&arena{}, key, value))
}

// newerFormats returns changes that make a member's files look as if a later version wrote them.
func newerFormats() map[string]func(t *testing.T, d Dir) {
	state := func(edit func(tx *bbolt.Tx) error) func(*testing.T, Dir) {
		return func(t *testing.T, d Dir) {
			editBolt(t, d.State(), func(tx *bbolt.Tx) error { return errors.Join(putMeta(tx, keyFormat, []byte{9}), edit(tx)) })
		}
	}
	segment := func(edit func(b []byte)) func(*testing.T, Dir) {
		return func(t *testing.T, d Dir) { editFile(t, d.path(firstSegment), edit) }
	}
	return map[string]func(t *testing.T, d Dir){
		"state":                  state(func(*bbolt.Tx) error { return nil }),
		"state without a bucket": state(func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte(bucketPayload)) }),
		"state with a nested bucket": state(func(tx *bbolt.Tx) error {
			_, err := tx.Bucket([]byte(bucketHistory)).CreateBucket([]byte("nested"))
			return err
		}),
		"garbage in a new bucket": func(t *testing.T, d Dir) {
			editBolt(t, d.State(), func(tx *bbolt.Tx) error { return putGarbage(tx, &arena{}, garbage{{"record_250", "key"}}) })
		},
		"bbolt": func(t *testing.T, d Dir) {
			editFile(t, d.State(), func(b []byte) {
				for _, meta := range [][]byte{b[16:], b[statePage+16:]} {
					binary.NativeEndian.PutUint32(meta[4:], 3)
					sum := fnv.New64a()
					sum.Write(meta[:56])
					binary.NativeEndian.PutUint64(meta[56:], sum.Sum64())
				}
			})
		},
		"votes": func(t *testing.T, d Dir) {
			editBolt(t, d.Log(), func(tx *bbolt.Tx) error {
				b, err := tx.CreateBucket([]byte("of a later version"))
				return errors.Join(err, b.Put([]byte("key"), nil))
			})
		},
		"segment": segment(func(b []byte) {
			b[3] = 2
			binary.BigEndian.PutUint32(b[28:], crc32.Checksum(b[:28], castagnoli))
		}),
		"segment with another header": segment(func(b []byte) { copy(b, "rwl\x02 and another layout") }),
		"name of a segment": func(t *testing.T, d Dir) {
			must(t, os.WriteFile(filepath.Join(d.Segments(), "2-1.wal"), nil, 0o600))
		},
	}
}

func TestNewerFormatIsNotDamage(t *testing.T) {
	files := memberFiles(t, LogWAL)
	for name, change := range newerFormats() {
		t.Run(name, func(t *testing.T) {
			dir := copyFiles(t, files)
			change(t, Dir(dir))
			_, repairErr := Repair(t.Context(), testOptions(dir))
			for call, err := range map[string]error{"repair": repairErr, "start": start(dir)} {
				if !errors.Is(err, ErrFormat) || errors.Is(err, ErrCorrupt) {
					t.Errorf("%s: got %v, want only ErrFormat", call, err)
				}
			}
		})
	}
}

func TestRepairRefusesNewerLevel(t *testing.T) {
	o := testOptions(memberDir(t, LogWAL))
	o.SupportedLevel = task.SupportedLevel - 1
	if _, err := Repair(t.Context(), o); !errors.Is(err, task.ErrNewerLevel) || errors.Is(err, ErrBeyondRepair) {
		t.Errorf("got %v, want only task.ErrNewerLevel", err)
	}
}

func TestDamageThatPreventsAStartIsCorrupt(t *testing.T) {
	files := memberFiles(t, LogWAL)
	must(t, start(copyFiles(t, files)))
	check := func(name, fault string, damaged []byte) {
		t.Helper()
		dir := copyFiles(t, files)
		must(t, MarkOwned(dir))
		must(t, os.Remove(Dir(dir).path(name)))
		if damaged != nil {
			must(t, os.WriteFile(Dir(dir).path(name), damaged, 0o600))
		}
		if err := start(dir); !errors.Is(err, ErrCorrupt) || errors.Is(err, ErrFormat) {
			t.Errorf("%s, %s: got %v, want only ErrCorrupt", name, fault, err)
		}
	}

	for name, data := range files {
		check(name, "emptied", []byte{})
		check(name, "truncated", data[:min(len(data)/2, 10_000)])
		check(name, "zeroed", make([]byte, len(data)))
		if name != identityName { // the caller decides whether a directory needs one
			check(name, "deleted", nil)
		}
	}
	for name, text := range map[string]string{firstSegment: "rwl\x01", logName: bucketElsewhere} {
		for _, at := range []int{0, len(text) - 1} {
			flipped := []byte(text)
			flipped[at] ^= 2
			check(name, fmt.Sprintf("%q", flipped), bytes.ReplaceAll(files[name], []byte(text), flipped))
		}
	}
}

func TestFlippedIdentityIsNotANewerFormat(t *testing.T) {
	want := Identity{NodeID: "a", Incarnation: "1", ClusterID: "c"}
	b, err := encodeIdentity(want)
	must(t, err)
	for bit := range 8 * len(b) {
		flipped := bytes.Clone(b)
		flipped[bit/8] ^= 1 << (bit % 8)
		if got, err := decodeIdentity(flipped); got != want && !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %+v, %v, want ErrCorrupt", flipped, got, err)
		}
	}
	for _, newer := range []string{
		string(bytes.Replace(b, []byte(`"format": 1`), []byte(`"format": 2`), 1)),
		`{"format":3,"node_id":"a","incarnation":"1","checksum":"another"}`,
		`{"format":2,"node_id":["a"]}`,
	} {
		if _, err := decodeIdentity([]byte(newer)); !errors.Is(err, ErrFormat) || errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, want only ErrFormat", newer, err)
		}
	}
}
