package client

import "testing"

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
