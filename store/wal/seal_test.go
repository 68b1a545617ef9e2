package wal

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// TestSealedEntriesLeaveNoBytes keeps appending between the deletion and the trim, which would otherwise recycle the old files.
func TestSealedEntriesLeaveNoBytes(t *testing.T) {
	for later := 0; later <= 12; later += 2 {
		dir := t.TempDir()
		l, err := create(dir, 8<<10, 4<<10)
		must(t, err)
		write := func(word string, n int) {
			for range n {
				must(t, l.Append(l.Last()+1, 1, func(_ int, b []byte) []byte { return append(b, bytes.Repeat([]byte(word), 200)...) }))
				must(t, l.finishMaintenance(true))
			}
		}
		write("secret", 20)
		must(t, l.DeleteFront(10))
		must(t, l.Seal())
		write("public", 1)
		must(t, l.DeleteFront(20))
		write("public", later)
		must(t, l.Trim())
		must(t, l.Close())
		files, err := os.ReadDir(dir)
		must(t, err)
		for _, f := range files {
			b, err := os.ReadFile(filepath.Join(dir, f.Name()))
			must(t, err)
			if bytes.Contains(b, []byte("secret")) {
				t.Errorf("after %d more appends, %s has a deleted entry", later, f.Name())
			}
		}
	}
}
