package taskfile

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func batchesOf(t *testing.T, f *File) (all []Batch) {
	t.Helper()
	if err := f.Batches(func(b Batch) error { all = append(all, b); return nil }); err != nil {
		t.Fatal(err)
	}
	return all
}

func sameBatch(a, b Batch) bool {
	return slices.Equal(a.Lines, b.Lines) && slices.EqualFunc(a.Tasks, b.Tasks, func(a, b *rowlockv1.NewTask) bool { return proto.Equal(a, b) })
}

// TestCacheKeepsTheBatches checks that a file has the same batches however many of its tasks are cached. A repeated command relies on it.
func TestCacheKeepsTheBatches(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var text strings.Builder
	const total = maxBatchTasks + 1000
	for tasks := 0; tasks < total; {
		line := randomTask(r)
		if _, err := parse([]byte(line), "default"); err == nil {
			text.WriteString(line + pick(r, "\n", "\r\n\n", ","))
			tasks++
		}
	}
	text.WriteString(`{"payload":"` + strings.Repeat("x", 2*bufferBytes) + `"} {}`)
	f := write(t, text.String())
	defer f.Close()
	want := batchesOf(t, f)
	unwritable := newCache(maxCacheBytes)
	unwritable.close()
	caches := map[string]*cache{
		"whole": newCache(maxCacheBytes), "empty": newCache(0), "small": newCache(100), "half": newCache(bufferBytes + 100),
		"no room for the large task": newCache(3 * bufferBytes), "unwritable": unwritable,
	}
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	caches["no directory"] = newCache(maxCacheBytes)
	for name, c := range caches {
		if n, err := f.checkWithCache(c); n != total+2 || err != nil || c.partial != (name != "whole") {
			t.Fatalf("%s: got %d tasks, %v, partial %t, want %d", name, n, err, c.partial, total+2)
		}
		if !slices.EqualFunc(batchesOf(t, f), want, sameBatch) {
			t.Errorf("%s: the batches differ after %d cached tasks", name, c.tasks)
		}
	}
}

func TestCheckedFileIsNotReadAgain(t *testing.T) {
	f, temp := write(t, "{}\n{}\n"), t.TempDir()
	defer f.Close()
	t.Setenv("TMPDIR", temp)
	if _, err := f.Check(); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(f.name, 0); err != nil {
		t.Fatal(err)
	}
	if got := batchesOf(t, f); len(got) != 1 || len(got[0].Tasks) != 2 {
		t.Errorf("got %v, want one batch of two tasks", got)
	}
	if left, err := os.ReadDir(temp); len(left) > 0 || err != nil {
		t.Errorf("a killed process would leave %v, %v", left, err)
	}
}

// BenchmarkLoad validates a file and divides it into batches, as 'rowlock enqueue --from-file' does. An operation is one task.
func BenchmarkLoad(b *testing.B) {
	const line = `{"queue":"mail","kind":"welcome","payload":{"to":"user%d@example.com"},"priority":7}` + "\n"
	for _, c := range []struct {
		name, header, line string
		defaults           *rowlockv1.NewTask
		table              *Table
	}{
		{name: "JSON", line: line},
		{name: "JSON with flags", line: line, defaults: &rowlockv1.NewTask{MaxAttempts: 3}},
		{name: "CSV", header: "email,name\n", line: "user%d@example.com,Ada Lovelace\n", table: &Table{}},
	} {
		b.Run(c.name, func(b *testing.B) {
			text := []byte(c.header)
			for i := range b.N {
				text = fmt.Appendf(text, c.line, i)
			}
			f := write(b, string(text))
			defer f.Close()
			f.Default(c.defaults)
			f.ReadAsTable(c.table)
			b.ReportAllocs()
			b.ResetTimer()
			if n, err := f.Check(); n != b.N || err != nil {
				b.Fatalf("got %d tasks, %v, want %d", n, err, b.N)
			}
			if err := f.Batches(func(Batch) error { return nil }); err != nil {
				b.Fatal(err)
			}
		})
	}
}
