package disk

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestUncachedReadsLikeAFile(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for _, size := range []int{0, 100, directAlignment, 3*maxWindow + 17} {
		contents := make([]byte, size)
		source.Read(contents)
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, contents, 0o600); err != nil {
			t.Fatal(err)
		}
		file, err := OpenUncached(path)
		if err != nil {
			t.Fatal(err)
		}

		for range 200 {
			offset := random.Int64N(int64(size) + 2*directAlignment)
			got := make([]byte, 1+random.IntN(1<<random.IntN(21)))
			want := make([]byte, len(got))
			n, err := file.ReadAt(got, offset)
			wantN, wantErr := bytes.NewReader(contents).ReadAt(want, offset)
			if !bytes.Equal(got[:n], want[:wantN]) || !errors.Is(err, wantErr) {
				t.Fatalf("%d bytes at %d of %d: got %d, %v; want %d, %v", len(got), offset, size, n, err, wantN, wantErr)
			}
		}
		file.Close()
	}
}
