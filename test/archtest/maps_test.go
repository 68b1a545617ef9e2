package archtest

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// TestMapsAreCurrent checks the table in the README.md of each large directory against its files.
func TestMapsAreCurrent(t *testing.T) {
	for _, dir := range []string{"task", "raftfsm", "rpc", "test"} {
		for _, problem := range mapProblems(t, os.DirFS(filepath.Join("..", "..", dir))) {
			t.Errorf("%s/README.md: %s", dir, problem)
		}
	}
}

func TestStaleMapIsReported(t *testing.T) {
	got := mapProblems(t, fstest.MapFS{
		"README.md":            {Data: []byte("| Holds | `hold`, `gone`, `internal/a/` |\n")},
		"hold.go":              {},
		"hold_record.go":       {},
		"holder.go":            {},
		"other_test.go":        {},
		"testdata/input.txt":   {},
		"internal/a/a.go":      {},
		"internal/b/b.go":      {},
		"unlisted/unlisted.go": {},
	})
	want := []string{"no row has holder.go", "no row has internal/b/", "no row has unlisted/", "nothing matches gone"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// mapProblems reports the parts of a directory that its map omits, and the names in the map that
// match nothing.
func mapProblems(t *testing.T, dir fs.FS) (problems []string) {
	t.Helper()
	page, err := fs.ReadFile(dir, "README.md")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, row := range regexp.MustCompile(`(?m)^\|.*\|(.*)\|$`).FindAllStringSubmatch(string(page), -1) {
		for _, quoted := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			names = append(names, quoted[1])
		}
	}

	parts := partsOf(t, dir, ".")
	for _, part := range parts {
		if !slices.ContainsFunc(names, func(name string) bool { return covers(name, part) }) {
			problems = append(problems, "no row has "+part)
		}
	}
	for _, name := range names {
		if !slices.ContainsFunc(parts, func(part string) bool { return covers(name, part) }) {
			problems = append(problems, "nothing matches "+name)
		}
	}
	return problems
}

// partsOf returns what a map must cover: the Go files other than tests, and the directories with a
// final slash. The directory internal is replaced by those in it.
func partsOf(t *testing.T, dir fs.FS, parent string) (parts []string) {
	t.Helper()
	entries, err := fs.ReadDir(dir, parent)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		name := path.Join(parent, entry.Name())
		switch {
		case name == "testdata" || strings.HasSuffix(name, "_test.go"):
		case name == "internal":
			parts = append(parts, partsOf(t, dir, name)...)
		case entry.IsDir():
			parts = append(parts, name+"/")
		case path.Ext(name) == ".go":
			parts = append(parts, name)
		}
	}
	return parts
}

// covers reports whether a name in a map is the given directory, or the first words of the given
// file's name.
func covers(name, part string) bool {
	return part == name || part == name+".go" || strings.HasPrefix(part, name+"_")
}
