package client

import (
	"errors"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/base/largevalue"
)

func TestResultAsBytes(t *testing.T) {
	for stored, want := range map[string]string{
		`[104,105]`: "hi", `"aGk="`: "hi", " \"aGk=\"\n": "hi", `null`: "", `[]`: "", // JSON for a []byte
		`hi`: "hi", `[1,256]`: "[1,256]", `"a b"`: `"a b"`, ``: "",
	} {
		if got, err := resultOf[[]byte](&TaskInfo{State: Completed, Result: []byte(stored)}); err != nil || string(got) != want {
			t.Errorf("%q: got %q (%v), want %q", stored, got, err, want)
		}
	}
	if _, err := resultOf[[]byte](&TaskInfo{State: Completed, Redacted: true}); err == nil {
		t.Error("a redacted result was read as empty")
	}
	if (&TaskInfo{State: Completed}).DecodeResult(new([]byte)) == nil {
		t.Error("an omitted result was read as empty")
	}
}

func TestDroppedResultIsAnError(t *testing.T) {
	data := []byte(largevalue.Dropped)
	for _, decode := range []func(any) error{(&TaskInfo{Result: data}).DecodeResult, Step{Value: data}.Decode} {
		for _, into := range []any{new(any), new(Bytes), new([]byte)} {
			if err := decode(into); err == nil || !strings.Contains(err.Error(), "was dropped") {
				t.Errorf("decoding into %T returned %v", into, err)
			}
		}
	}
}

// TestBytesAreReadUnchanged checks that the content of a result never affects how Bytes reads it.
func TestBytesAreReadUnchanged(t *testing.T) {
	for _, stored := range []string{`[7,30]`, `[7,300]`, `[]`, `"done"`, `null`, " {}\n", "\xff\x00", ``} {
		if got, err := resultOf[Bytes](&TaskInfo{State: Completed, Result: []byte(stored)}); err != nil || string(got) != stored {
			t.Errorf("the result %q was read as %q (%v)", stored, got, err)
		}
		var got Bytes
		if err := (Step{Value: []byte(stored)}).Decode(&got); err != nil || string(got) != stored {
			t.Errorf("the value %q was read as %q (%v)", stored, got, err)
		}
	}
	if _, err := resultOf[Bytes](&TaskInfo{State: Completed, Redacted: true}); !errors.Is(err, ErrDenied) {
		t.Errorf("reading a redacted result returned %v", err)
	}
	if (&TaskInfo{State: Completed}).DecodeResult(new(Bytes)) == nil || (Step{ValueOmitted: true}).Decode(new(Bytes)) == nil {
		t.Error("an omitted value was read as empty")
	}
}
