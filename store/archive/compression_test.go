package archive

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"testing"
)

// TestCodecsAreReusedCleanly checks that a reused encoder or decoder keeps no state from its previous body, even if that body was damaged
// or abandoned.
func TestCodecsAreReusedCleanly(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		plain, options := text(random.IntN(1<<random.IntN(19))), Options{Level: 1 + random.IntN(2)}
		object, m := write(t, plain, full(), options)
		if again, _ := write(t, plain, full(), options); !bytes.Equal(again, object) {
			t.Fatal("the same body was encoded differently")
		}

		damaged := bytes.Clone(object)
		damaged[len(magicLine)+random.IntN(int(m.Body.Size))] ^= 1
		if _, _, err := read(damaged, Keys{}); !errors.Is(err, ErrDamaged) {
			t.Fatalf("a damaged body: got %v, want ErrDamaged", err)
		}
		abandoned, err := opened(t, object, Keys{}).Body()
		must(t, err)
		_, err = io.CopyN(io.Discard, abandoned, int64(len(plain)/2))
		must(t, errors.Join(err, abandoned.Close(), abandoned.Close()))
		if _, err := abandoned.Read(make([]byte, 1)); !errors.Is(err, fs.ErrClosed) {
			t.Fatalf("a read after Close: got %v, want fs.ErrClosed", err)
		}

		if _, got, err := read(object, Keys{}); err != nil || !bytes.Equal(got, plain) {
			t.Fatalf("read %d bytes, want %d: %v", len(got), len(plain), err)
		}
	}
}

// BenchmarkLogArchive writes and reads a body of the size that a busy member archives at a time.
func BenchmarkLogArchive(b *testing.B) {
	plain := text(4 << 20)
	b.SetBytes(int64(len(plain)))
	b.ReportAllocs()
	for b.Loop() {
		object, _ := write(b, plain, full(), Options{})
		r, err := Open(bytes.NewReader(object), int64(len(object)), Keys{})
		must(b, err)
		body, err := r.Body()
		must(b, err)
		_, err = io.Copy(io.Discard, body)
		must(b, errors.Join(err, body.Close()))
	}
}
