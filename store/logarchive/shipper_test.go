package logarchive

import (
	"context"
	"errors"
	"testing"

	"github.com/rowlock/rowlock/store/archive"
)

// logOf returns a Log whose entries have the given data, starting at index 1.
func logOf(data ...string) Log {
	return func(_ context.Context, behind Link, bytes int, take func(Entry) error) error {
		for i := behind.Index; i < uint64(len(data)) && bytes > 0; i++ {
			if err := take(Entry{Index: i + 1, Term: 1, Data: []byte(data[i])}); err != nil {
				return err
			}
			bytes -= len(data[i])
		}
		return nil
	}
}

// TestLogHas compares an archive with a log of the same history, logs of other histories, and a log that is too short.
func TestLogHas(t *testing.T) {
	s := Shipper{Log: logOf("one", "two", "three")}
	b, err := s.Collect(t.Context(), Link{Index: 1})
	if err != nil || b.Last() != 3 || b.Entries() != 2 {
		t.Fatalf("%d entries up to %d: %v", b.Entries(), b.Last(), err)
	}
	_, m, err := b.Seal(archive.Manifest{ClusterID: "c", Timeline: archive.Timeline0})
	if err != nil {
		t.Fatal(err)
	}
	large := string(make([]byte, 1000))
	for _, c := range []struct {
		what string
		log  Log
		same bool
		err  error
	}{
		{"its own", logOf("one", "two", "three", "four"), true, nil},
		{"another", logOf("one", "two", "THREE"), false, nil},
		{"one with larger entries", logOf("one", large, large), false, nil},
		{"one that ends before", logOf("one", "two"), false, ErrGap},
	} {
		if same, err := c.log.Has(t.Context(), m); same != c.same || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", c.what, same, err)
		}
	}
}
