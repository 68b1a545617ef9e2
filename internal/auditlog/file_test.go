package auditlog

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// history returns a state machine, and a function that adds n audit records by who.
func history(t *testing.T, who string) (m *task.Machine, act func(n int)) {
	t.Helper()
	return historySince(t, who, 0)
}

// historySince is like history, for a cluster whose time starts at start.
func historySince(t *testing.T, who string, start int64) (m *task.Machine, act func(n int)) {
	t.Helper()
	m = task.NewMachine()
	index := uint64(0)
	apply := func(c task.Command) {
		index++
		m.BeginEntry(index)
		entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: start + int64(index)}), c)
		if _, _, err := m.Apply(1, entry, false); err != nil {
			t.Fatal(err)
		}
	}
	apply(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	return m, func(n int) {
		for range n {
			apply(&task.Audited{Note: task.AuditNote{Who: who, Action: "purge queue", Outcome: "done"}})
		}
	}
}

// TestFileKeepsEveryRecord checks that no record is lost across restarts, truncated lines, rotation and a change of cluster, and that
// tampering is detected.
func TestFileKeepsEveryRecord(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	m, act := history(t, "ada")
	write := func() {
		t.Helper()
		f := &File{Path: path, Size: 2000, Keep: 100, Inspect: func(fn func(task.View)) { fn(m.View()) }, Logger: slog.New(slog.DiscardHandler)}
		for range 2 {
			if err := f.Write(); err != nil {
				t.Fatal(err)
			}
		}
		f.close()
	}
	for n := range 9 {
		act(n)
		write()
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if n%2 == 0 && len(text) > 0 { // simulate a crash in the middle of a line
			if err := os.WriteFile(path, text[:len(text)-20], 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	write()
	var files []string
	for i := 100; i > 0; i-- {
		if name := fmt.Sprintf("%s.%d", path, i); exists(name) {
			files = append(files, name)
		}
	}
	var c Chain
	c.Begin(make([]byte, 32))
	for _, name := range append(files, path) {
		if err := c.AddFile(name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if c.count != 36 || len(files) < 2 {
		t.Errorf("%d records in %d files, want 36", c.count, len(files)+1)
	}
	// A changed or missing record is detected.
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.SplitAfter(string(text), "\n")
	for name, changed := range map[string]string{
		"changed":  strings.Replace(string(text), "ada", "eve", 1),
		"left out": lines[0] + strings.Join(lines[2:], ""),
	} {
		file := filepath.Join(t.TempDir(), "changed")
		if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
			t.Fatal(err)
		}
		var c Chain
		c.Begin(make([]byte, 32))
		if err := c.AddFile(file); err == nil {
			t.Errorf("verification succeeded although a record was %s", name)
		}
	}
	// A server of another cluster takes over the file.
	m, act = history(t, "bob")
	act(40)
	write()
	all := ""
	for i := 0; i <= 100; i++ {
		name := path
		if i > 0 {
			name = fmt.Sprintf("%s.%d", path, i)
		}
		text, _ := os.ReadFile(name)
		all += string(text)
	}
	if a, b := strings.Count(all, "ada"), strings.Count(all, "bob"); a != 36 || b != 40 {
		t.Errorf("%d and %d records, want 36 and 40", a, b)
	}
}

// start returns the audit file of a server that has just started with the state m.
func start(t *testing.T, path string, m *task.Machine) *File {
	t.Helper()
	f := &File{Path: path, Size: 1 << 20, Keep: 2, Inspect: func(fn func(task.View)) { fn(m.View()) }, Logger: slog.New(slog.DiscardHandler)}
	t.Cleanup(f.close)
	return f
}

// wantAfterWrite writes, and checks the sequence numbers in the file.
func wantAfterWrite(t *testing.T, f *File, want ...uint64) {
	t.Helper()
	if err := f.Write(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(f.Path)
	if err != nil {
		t.Fatal(err)
	}
	var got []uint64
	for line := range strings.Lines(string(text)) {
		r, err := recordOf([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, r.Sequence)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the file has the records %v, want %v", got, want)
	}
}

// TestFileFollowsOutsideRotation rotates the file as logrotate's options do, beside a running and a stopped server.
func TestFileFollowsOutsideRotation(t *testing.T) {
	for name, rotate := range map[string]func(path string) error{
		"nocreate": func(path string) error { return os.Rename(path, path+".1") },
		"compress": func(path string) error {
			return errors.Join(os.Rename(path, path+".1.gz"), os.WriteFile(path, nil, 0o600))
		},
		"dateext, beside an old PATH.1": func(path string) error {
			return errors.Join(os.Rename(path, path+"-20300131"), os.WriteFile(path+".1", []byte(`{"sequence":1}`), 0o600))
		},
		"copytruncate": func(path string) error { return os.Truncate(path, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "audit.log")
			m, act := history(t, "ada")
			f := start(t, path, m)
			for _, first := range []uint64{1, 3, 5} {
				if first == 5 {
					f = start(t, path, m)
				}
				wantAfterWrite(t, f)
				act(2)
				wantAfterWrite(t, f, first, first+1)
				if err := rotate(path); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// TestFileAheadOfTheMember checks that a member that lags repeats nothing, and that another cluster's bookmark or file delays nothing.
func TestFileAheadOfTheMember(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	m, act := history(t, "ada")
	act(3)
	wantAfterWrite(t, start(t, path, m), 1, 2, 3)

	m, act = history(t, "ada")
	f := start(t, path, m)
	act(2)
	wantAfterWrite(t, f, 1, 2, 3)
	act(2)
	wantAfterWrite(t, f, 1, 2, 3, 4)

	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	m, act = historySince(t, "bob", 1000)
	act(2)
	wantAfterWrite(t, start(t, path, m), 1, 2)

	m, act = historySince(t, "eve", 2000)
	act(1)
	wantAfterWrite(t, start(t, path, m), 1)
}

func TestFileNeedsNoBookmark(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	m, act := history(t, "ada")
	f := start(t, path, m)
	if err := os.Mkdir(f.bookmark(), 0o700); err != nil { // not even root can replace it with a file
		t.Fatal(err)
	}
	act(1)
	wantAfterWrite(t, f, 1)
	if err := os.Rename(path, path+".1.gz"); err != nil {
		t.Fatal(err)
	}
	act(1)
	wantAfterWrite(t, f, 2)
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	act(1)
	wantAfterWrite(t, start(t, path, m), 3)
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}
