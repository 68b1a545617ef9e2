package logarchive

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/archive"
)

// TestTimeBeforeFirstBackupIsNotCovered uses the first backup of a new cluster, which has no state time. It must not cover all earlier
// times, or an operator who mistypes the year would restore an empty cluster.
func TestTimeBeforeFirstBackupIsNotCovered(t *testing.T) {
	s := newTestBucket(t)
	var object bytes.Buffer
	w, err := archive.Create(&object, archive.Options{})
	if err != nil {
		t.Fatal(err)
	}
	m, err := w.Close(archive.Manifest{
		Kind: archive.Full, ClusterID: "c", Timeline: archive.Timeline0, Index: 1, Term: 1, StateTime: at(0), Created: at(100), Hash: "0123456789abcdef",
	})
	if err != nil {
		t.Fatal(err)
	}
	s.put(m, object.Bytes())
	s.log(LinkOf(m), 200, 1, "x")
	spans, err := Spans(t.Context(), s, "", archive.Keys{})
	if err != nil || len(spans) != 1 || !spans[0].From.Time.Equal(at(100)) || !spans[0].To.Time.Equal(at(200)) {
		t.Errorf("covers %+v, %v", spans, err)
	}
	for _, second := range []uint64{1, 99} {
		if _, err := MakePlan(t.Context(), s, Request{Target: Target{Time: at(second)}}, archive.Keys{}); !errors.Is(err, ErrNotCovered) {
			t.Errorf("second %d, before the cluster began: got %v, want ErrNotCovered", second, err)
		}
	}
	for _, second := range []uint64{100, 150, 200} {
		if p, err := MakePlan(t.Context(), s, Request{Target: Target{Time: at(second)}}, archive.Keys{}); err != nil || p.Full.Index != 1 {
			t.Errorf("second %d: %+v, %v", second, p, err)
		}
	}
}

// TestUnknownTimeIsFormattedAsUnknown checks that a zero time is not shown as a date in the year 1.
func TestUnknownTimeIsFormattedAsUnknown(t *testing.T) {
	at := Point{Index: 7, Time: time.Date(2026, 5, 4, 10, 15, 0, 0, time.UTC)}
	if got := describe([]Span{{From: at, To: Point{Index: 9}}}); got != "2026-05-04T10:15:00Z (index 7) to unknown (index 9)" {
		t.Error(got)
	}
	text, err := json.Marshal([]Point{at, {Index: 9}})
	if err != nil || string(text) != `[{"index":7,"time":"2026-05-04T10:15:00Z"},{"index":9}]` {
		t.Error(string(text), err)
	}
}

// TestTruncatedLastArchiveLimitsCoverage checks that a truncated last archive makes only its own entries unrestorable, and that the error
// names the last restorable index.
func TestTruncatedLastArchiveLimitsCoverage(t *testing.T) {
	s := newTestBucket(t)
	full := s.full("c", archive.Timeline0, 10)
	first := s.log(full, 20, 1, "x")
	s.log(first, 30, 1, "x")
	name := archive.Name{ClusterID: "c", Kind: archive.Log, Timeline: archive.Timeline0, First: 21, Index: 30}.String()
	if err := os.Truncate(filepath.Join(s.String(), filepath.FromSlash(name)), 100); err != nil {
		t.Fatal(err)
	}
	spans, err := Spans(t.Context(), s, "", archive.Keys{})
	if err != nil || len(spans) != 1 || spans[0].To.Index != 20 || !spans[0].To.Time.Equal(at(20)) || !strings.Contains(spans[0].Problem, name) {
		t.Errorf("covers %+v, %v", spans, err)
	}
	if since := Since(spans); !since.Equal(at(10)) {
		t.Errorf("every moment since %s", since)
	}
	for _, target := range []Target{{Time: at(15)}, {Time: at(20)}, {Index: 20}} {
		p, err := MakePlan(t.Context(), s, Request{Target: target}, archive.Keys{})
		if err != nil || len(p.Segments) != 1 {
			t.Errorf("%s: %+v, %v", target, p.Segments, err)
		}
	}
	for _, target := range []Target{{Time: at(25)}, {Index: 21}, {}} {
		if _, err := MakePlan(t.Context(), s, Request{Target: target}, archive.Keys{}); !errors.Is(err, ErrNotCovered) {
			t.Errorf("%s: got %v, want ErrNotCovered", target, err)
		}
	}
	if _, err := MakePlan(t.Context(), s, Request{}, archive.Keys{}); err == nil || !strings.Contains(err.Error(), "--to-index 20") {
		t.Errorf("the end: %v", err)
	}
	s.log(first, 40, 1, "x") // archive the entries again, with later ones
	if p, err := MakePlan(t.Context(), s, Request{}, archive.Keys{}); err != nil || p.Covers.To.Index != 40 {
		t.Errorf("archived once more: %+v, %v", p.Covers, err)
	}
}
