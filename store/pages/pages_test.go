package pages

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// content is a Visitor that records the size of each value by bucket and key.
type content map[string]map[string]int

func (c content) Bucket(name string) (int, error) {
	c[name] = map[string]int{}
	return 1, nil
}

func (c content) Leaf(bucket string, key, head []byte, size int) error {
	if len(head) != min(size, 1) {
		return fmt.Errorf("%s %s: the value begins with %d bytes, and 1 was asked for", bucket, key, len(head))
	}
	c[bucket][string(key)] = size
	return nil
}

const pageSize = 4096

// newFile creates a bbolt file with four buckets: one with many pages, one with a value larger than a page, an inline one and an empty one.
func newFile(t *testing.T) (path string, want content) {
	t.Helper()
	path, want = filepath.Join(t.TempDir(), "file.db"), content{}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageSize})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for bucket, values := range map[string][]int{"many": make([]int, 1000), "large": {3 * pageSize, 7}, "small": {5}, "none": nil} {
			b, err := tx.CreateBucket([]byte(bucket))
			if err != nil {
				return err
			}
			want[bucket] = map[string]int{}
			for i, size := range values {
				key := fmt.Sprintf("key %04d", i)
				want[bucket][key] = size
				if err := b.Put([]byte(key), make([]byte, size)); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return path, want
}

func (c content) equal(to content) bool {
	return maps.EqualFunc(c, to, func(a, b map[string]int) bool { return maps.Equal(a, b) })
}

// TestCheckVisitsAllKeys checks that a valid file passes, and that the visitor receives its contents and can stop the walk.
func TestCheckVisitsAllKeys(t *testing.T) {
	path, want := newFile(t)
	got := content{}
	if err := Check(path, got); err != nil || !got.equal(want) {
		t.Errorf("%v, and found %v, want %v", err, got, want)
	}
	refusal := errors.New("no")
	if err := Check(path, refusing{refusal}); !errors.Is(err, refusal) {
		t.Errorf("the visitor's error becomes %v", err)
	}
}

type refusing struct{ err error }

func (r refusing) Bucket(string) (int, error)             { return 0, r.err }
func (r refusing) Leaf(string, []byte, []byte, int) error { return r.err }

// TestSalvageSkipsDamagedLeaf damages one leaf. Check must reject the file, and Salvage must find everything except that leaf.
func TestSalvageSkipsDamagedLeaf(t *testing.T) {
	path, want := newFile(t)
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	damaged, gone := 0, 0
	for at := 2 * pageSize; at < len(data); at += pageSize {
		page := data[at:]
		count := int(binary.NativeEndian.Uint16(page[10:]))
		if binary.NativeEndian.Uint64(page) == uint64(at/pageSize) && binary.NativeEndian.Uint16(page[8:]) == pageLeaf && count > 20 {
			damaged, gone = at, count
		}
	}
	if damaged == 0 {
		t.Fatal("no leaf with many keys")
	}
	data[damaged]++ // change the page ID
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Check(path, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("check: got %v, want ErrCorrupt", err)
	}
	got, lost := content{}, []string{}
	err = Salvage(path, got, func(bucket string, err error) {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("lost to %v", err)
		}
		lost = append(lost, bucket)
	})
	if err != nil || len(lost) != 1 || lost[0] != "many" {
		t.Errorf("%v, lost a part of %v", err, lost)
	}
	if n := len(want["many"]) - len(got["many"]); n != gone {
		t.Errorf("%d keys are lost, and the leaf had %d", n, gone)
	}
	delete(got, "many")
	delete(want, "many")
	if !got.equal(want) {
		t.Errorf("in the intact buckets, found %v, want %v", got, want)
	}
	clear(data[:2*pageSize])
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Salvage(path, got, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("without meta pages: got %v, want ErrCorrupt", err)
	}
}
