package clusterfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/randomyaml"
	"github.com/rowlock/rowlock/internal/yamlfile"
)

// largeFile is a file with many keys, and a part of its error.
type largeFile struct{ name, text, want string }

func largeFiles(n int) []largeFile {
	keys := randomyaml.Keys(n)
	task := `"name": "a", "task": {"queue": "q"}`
	return []largeFile{
		{"YAML payload", yamlSchedule + "  payload: [{a: {" + keys + "}}]", "exceeds the limit of 1 MiB"},
		{"YAML merge", yamlSchedule + "  payload: {<<: [{" + keys + "}, {" + keys + "}]}", "exceeds the limit of 1 MiB"},
		{"YAML duplicates", yamlSchedule + "  payload: {" + strings.Repeat("a: 1, ", n) + "}", "a is already set"},
		{"YAML fields", "---\n{" + keys + "}", "unknown field"},
		{"JSON payload", `{"name": "a", "task": {"queue": "q", "payload": {` + keys + "}}}", "exceeds the limit of 1 MiB"},
		{"JSON fields", "{" + task + ", " + keys + "}", "unknown field"},
		{"JSON responses", strings.Repeat(`{"schedule": `, 5000) + "{" + keys + "}" + strings.Repeat("}", 5000), "nested too deeply"},
	}
}

// TestLargeFilesAreRead takes a few seconds. If the work on any file is quadratic, it takes minutes or exhausts the memory.
func TestLargeFilesAreRead(t *testing.T) {
	for _, file := range largeFiles(120_000) {
		t.Run(file.name, func(t *testing.T) {
			if _, err := read(file.text); err == nil || !strings.Contains(err.Error(), file.want) {
				t.Errorf("got %.200v, want %q", err, file.want)
			}
		})
	}
}

// BenchmarkReadFile reports about the same bytes per second for both sizes of a file, because the work is linear.
func BenchmarkReadFile(b *testing.B) {
	for _, n := range []int{50_000, 500_000} {
		for _, file := range largeFiles(n) {
			b.Run(fmt.Sprintf("%s/%d", file.name, n), func(b *testing.B) {
				b.SetBytes(int64(len(file.text)))
				for b.Loop() {
					_, _ = read(file.text) // TestLargeFilesAreRead checks the result.
				}
			})
		}
	}
}

func TestUnboundedYAMLIsRefused(t *testing.T) {
	for value, want := range randomyaml.Unbounded() {
		if _, err := read(yamlSchedule + "  payload: " + value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: got %v, want %q", value, err, want)
		}
	}
}

func TestYAMLMergesEachMappingOnce(t *testing.T) {
	entries, err := read(yamlSchedule + "  payload: {<<: [" + randomyaml.Chain("{a: 1}", "{<<: [*, *]}", 60) + "]}")
	if err != nil || string(entries[0].GetTask().GetPayload()) != `{"a":1}` {
		t.Errorf(`got %v and %v, want the payload {"a":1}`, entries, err)
	}
}

func TestManySchedulesCanShareAnAnchor(t *testing.T) {
	var text strings.Builder
	text.WriteString("- {name: first, task: &task {queue: q, payload: {" + randomyaml.Keys(500) + "}}}\n")
	for i := range 1000 {
		fmt.Fprintf(&text, "- {name: s%d, task: *task}\n", i)
	}
	if entries, err := read(text.String()); err != nil || len(entries) != 1001 {
		t.Errorf("got %d schedules and %v, want 1001", len(entries), err)
	}
}

// endless is an input of line breaks that never ends.
type endless struct{}

func (endless) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = '\n'
	}
	return len(b), nil
}

func TestEndlessInputIsRefused(t *testing.T) {
	_, err := yamlfile.Read(endless{})
	if want := "larger than the limit of 64 MiB"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
