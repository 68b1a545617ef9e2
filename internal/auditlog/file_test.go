package auditlog

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// history returns a state machine, and a function that adds n audit records by who.
func history(t *testing.T, who string) (m *task.Machine, act func(n int)) {
	t.Helper()
	m = task.NewMachine()
	index := uint64(0)
	apply := func(c task.Command) {
		index++
		m.BeginEntry(index)
		entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: int64(index)}), c)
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
		f := &File{Path: path, Size: 2000, Keep: 100, Machine: func(fn func(*task.Machine)) { fn(m) }, Logger: slog.New(slog.DiscardHandler)}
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

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}
