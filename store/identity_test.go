package store

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestIdentityRoundTrip(t *testing.T) {
	dir := t.TempDir()
	if id, ok, err := LoadIdentity(dir); ok || err != nil {
		t.Errorf("empty directory: %+v, %v", id, err)
	}
	for _, want := range []Identity{{NodeID: "a", Incarnation: "1"}, {NodeID: "a", Incarnation: "1", ClusterID: "c"}} {
		must(t, SaveIdentity(dir, want))
		if got, ok, err := LoadIdentity(dir); got != want || !ok || err != nil {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	for _, bad := range []Identity{{}, {NodeID: "a"}, {Incarnation: "1"}, {NodeID: strings.Repeat("a", maxIdentity), Incarnation: "1"}} {
		if err := SaveIdentity(dir, bad); err == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
	if got, _, err := LoadIdentity(dir); err != nil || got.ClusterID != "c" {
		t.Errorf("a refused identity has changed the file: %+v, %v", got, err)
	}
}

func TestDamagedIdentity(t *testing.T) {
	encoded, err := encodeIdentity(Identity{NodeID: "n4", Incarnation: "1"})
	must(t, err)
	valid := string(encoded)
	ofAnother := strings.Replace(valid, `"n4"`, `"n0"`, 1)
	incomplete := fmt.Sprintf(`{"format":1,"node_id":"a","incarnation":"","checksum":%q}`, Identity{NodeID: "a"}.checksum())

	for text, want := range map[string]error{
		"":                          ErrCorrupt,
		"{":                         ErrCorrupt,
		incomplete:                  ErrCorrupt,
		valid + " x":                ErrCorrupt,
		valid + spaces(maxIdentity): ErrCorrupt,
		ofAnother:                   ErrCorrupt,
		strings.Replace(ofAnother, `"checksum"`, `"checksul"`, 1): ErrCorrupt,
		`{"format":2,"node_id":"a","incarnation":"1"}`:            ErrFormat,
	} {
		dir := t.TempDir()
		must(t, os.WriteFile(Dir(dir).Identity(), []byte(text), 0o600))
		if _, _, err := LoadIdentity(dir); !errors.Is(err, want) {
			t.Errorf("%.200q: %v, want %v", text, err, want)
		}
	}
}

func spaces(n int) string { return strings.Repeat(" ", n) }
