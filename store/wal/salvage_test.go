package wal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

// salvageAfter returns the index of the last salvaged entry of a log from filled.
func salvageAfter(t *testing.T, dir string, after uint64) (last uint64, whole bool) {
	t.Helper()
	last = after
	whole, err := Salvage(dir, after, func(index uint64, entry []byte) error {
		last++
		if index != last || !bytes.Equal(entry, text(index, byte(index))) {
			t.Fatalf("got entry %d with %.20q, want entry %d", index, entry, last)
		}
		return nil
	})
	must(t, err)
	return last, whole
}

// TestSalvageSkipsDamage damages each part of each segment in turn. The entries that lie behind the
// damage must be found, and a loss before the last append must be admitted.
func TestSalvageSkipsDamage(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	filled(t, dir)
	l, err := Open(dir)
	must(t, err)
	end := l.Last()
	must(t, l.Close())

	for number := uint64(1); number <= uint64(l.locations[end-1].segment); number++ {
		path := filepath.Join(dir, segmentName(number))
		data, err := os.ReadFile(path)
		must(t, err)
		const size = 1024
		for at := 0; at+size <= len(data); at += size {
			damaged := bytes.Clone(data)
			clear(damaged[at : at+size])
			must(t, os.WriteFile(path, damaged, 0o600))

			before := uint64(0) // entries that start before the end of the damage
			for _, p := range l.locations {
				if uint64(p.segment) < number || (uint64(p.segment) == number && int(p.offset) < at+size) {
					before++
				}
			}
			if last, whole := salvageAfter(t, dir, before); last != end || (!whole && before < end) {
				t.Errorf("segment %d, offset %d: got the entries up to %d, whole %t, want up to %d", number, at, last, whole, end)
			}
			if last, whole := salvageAfter(t, dir, 0); whole && last != end {
				t.Errorf("segment %d, offset %d: the entries end at %d, and are called whole", number, at, last)
			}
		}

		must(t, os.Remove(path))
		if last, whole := salvageAfter(t, dir, 0); whole || last == end {
			t.Errorf("without segment %d: got the entries up to %d, whole %t", number, last, whole)
		}
		must(t, os.WriteFile(path, data, 0o600))
	}
}

// TestSalvageOfAnIntactLog compares Salvage with Read after random appends and deletions.
func TestSalvageOfAnIntactLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		inDir(t, func(dir string) error {
			l, err := create(dir, 8<<10, 4<<10)
			if err != nil {
				return err
			}
			defer l.closeFiles()
			m := model{}
			for range rapid.IntRange(1, 8).Draw(t, "changes") {
				if err := m.change(t, l); err != nil {
					return err
				}
			}
			if err := l.finishMaintenance(true); err != nil || l.Last() == 0 {
				return err
			}

			last := rapid.Uint64Range(l.First()-1, l.Last()).Draw(t, "after")
			_, err = Salvage(dir, last, func(index uint64, entry []byte) error {
				last = index
				want, err := l.Read(index)
				if !bytes.Equal(entry, want) {
					return errors.Join(err, errors.New("an entry differs"))
				}
				return err
			})
			if last != l.Last() {
				t.Errorf("the entries end at %d, want %d", last, l.Last())
			}
			return err
		})
	})
}
