package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLicences checks that the program's licences are collected, and that a module without a licence is an error.
func TestLicences(t *testing.T) {
	text, err := licences(t.Context(), "github.com/rowlock/rowlock/cmd/rowlock")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"Go 1.", "golang.org/x/sys v", "github.com/hashicorp/raft v", "Mozilla Public License", "go.etcd.io/bbolt v", "go mod download", "preact",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("there is no %q in the licences", want)
		}
	}
	if here, err := os.Getwd(); err != nil || strings.Contains(string(text), filepath.Dir(here)) {
		t.Errorf("the licences name a directory of this machine: %v", err)
	}

	dir := t.TempDir()
	m := &module{name: "example.com/m v1", dir: dir, packages: []string{dir, filepath.Join(dir, "taken", "over")}}
	if err := os.MkdirAll(m.packages[1], 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"license.go", "README.md"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := m.write(&b); err == nil {
		t.Errorf("a module without a licence is passed on: %s", b.String())
	}
	for path, content := range map[string]string{"LICENSE.txt": "of the module", "taken/NOTICE": "of a part of it"} {
		if err := os.WriteFile(filepath.Join(dir, path), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.write(&b); err != nil || !strings.Contains(b.String(), "of the module") || !strings.Contains(b.String(), "of a part of it") {
		t.Errorf("%v: %s", err, b.String())
	}
}
