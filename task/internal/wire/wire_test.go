package wire

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"
)

// sample has a field for each primitive.
type sample struct {
	Uint        uint64
	Int         int64
	Text        string
	Bool        bool
	Names       []string
	Small       byte
	Flag        bool
	First, Last bool
	Numbers     []uint32
}

func randomSample(r *rand.Rand) sample {
	text := func() string {
		b := make([]byte, r.IntN(200))
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		return string(b)
	}
	flag := func() bool { return r.IntN(2) == 0 }
	s := sample{
		Uint: r.Uint64() >> r.IntN(64), Int: int64(r.Uint64()) >> r.IntN(64), Text: text(), Bool: flag(),
		Small: byte(r.IntN(128)), Flag: flag(), First: flag(), Last: flag(),
	}
	for range r.IntN(3) {
		s.Names = append(s.Names, text())
		s.Numbers = append(s.Numbers, r.Uint32()>>r.IntN(32))
	}
	return s
}

func (s *sample) append(b []byte) []byte {
	b = AppendUint(b, s.Uint)
	b = AppendInt(b, s.Int)
	b = AppendBytes(b, s.Text)
	b = AppendBool(b, s.Bool)
	b = AppendNames(b, s.Names)
	b = AppendFlagged(b, s.Small, s.Flag)
	b = AppendFlags(b, s.First, s.Last)
	return AppendNumbers(b, s.Numbers)
}

func readSample(b []byte) (s sample, err error) {
	r := NewReader(b)
	s.Uint = r.Uint()
	s.Int = r.Int()
	s.Text = r.Text()
	s.Bool = r.Bool()
	s.Names = r.Names()
	s.Small, s.Flag = r.Flagged(127)
	r.Flags(&s.First, &s.Last)
	s.Numbers = r.Numbers()
	return s, r.Done()
}

func TestOnlyTheWholeEncodingDecodes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		want := randomSample(r)
		encoded := want.append(nil)
		if got, err := readSample(encoded); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("decoded %+v, %v; want %+v", got, err, want)
		}
		for n := range encoded {
			if _, err := readSample(encoded[:n]); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("%d of %d bytes: %v", n, len(encoded), err)
			}
		}
		if _, err := readSample(append(encoded, 0)); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("a further byte: %v", err)
		}
	}
}

func TestCountIsBoundedByTheInput(t *testing.T) {
	r := NewReader(append(AppendUint(nil, 1<<40), 1, 2, 3))
	if n := r.Count(); n != 0 || !r.Failed() || r.Len() != 0 {
		t.Errorf("count %d, failed %t, %d bytes left", n, r.Failed(), r.Len())
	}
}
