package main

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/store"
)

// flipInPlace flips a bit in every copy of text in a file that a server may have open.
func flipInPlace(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(data, []byte(text)) {
		t.Fatalf("%s does not contain %q: %v", path, text, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, at := range regexp.MustCompile(text).FindAllIndex(data, -1) {
		if _, err := f.WriteAt([]byte{text[0] ^ 1}, int64(at[0])); err != nil {
			t.Fatal(err)
		}
	}
}

// TestListSaysHowToRemoveADamagedTask follows the advice of a list on a running single server.
func TestListSaysHowToRemoveADamagedTask(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := started(t, "server", "--data-dir", dir, "--node-id", "n1", "--bootstrap-expect", "1")
	defer server.stop()
	d := &destination{t: t, addr: server.API, dir: t.TempDir()}
	finish := func(args ...string) string {
		id := strings.TrimSpace(d.want(0, "", append([]string{"enqueue", "mail"}, args...)...))
		d.want(0, "", "task", "cancel", id)
		d.want(0, "", "check") // writes a checkpoint
		return id
	}
	list := []string{"task", "list", "--queue", "mail", "--state", "cancelled"}

	intact := finish()
	for text, flags := range map[string][]string{
		"in-the-payload": {"--payload", `"in-the-payload"`},
		"in-the-record":  {"--label", "note=in-the-record"},
	} {
		damaged := finish(flags...)
		flipInPlace(t, store.Dir(dir).State(), text)
		d.want(1, "'rowlock task delete "+damaged+"', and then run 'rowlock vacuum'", list...)
		d.want(0, "", "task", "delete", damaged, "--yes")
		d.want(0, intact, list...)
		d.want(0, "", "vacuum")
		d.want(0, "", "check")
		d.want(0, "", "backup", "save", "--to", d.dir)
	}
}
