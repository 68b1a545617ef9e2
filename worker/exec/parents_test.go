//go:build linux

package exec_test

import (
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestParentsFile checks that a program can read its parents' results from a file, which is removed afterwards even if the program fails.
func TestParentsFile(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, command := range []string{`cat "$ROWLOCK_PARENTS_FILE"`, `cat "$ROWLOCK_PARENTS_FILE" >&2; exit 1`} {
		parents := []worker.Parent{
			{ID: "0000000000001", Ref: "a", State: "completed", Result: []byte(`{"n":1}`)},
			{ID: "0000000000002", State: "completed", Result: []byte("plain text")},
			{ID: "0000000000003", State: "completed", Result: []byte{0xff, 0}},
			{ID: "0000000000004"},
		}
		task := &worker.RawTask{Kind: "job", Related: worker.Related{Parents: parents}}
		outcome := worker.Try(t.Context(), handler(t, exec.Config{Command: command}), task, nil)
		got := string(outcome.Result)
		if outcome.Err != nil {
			got = outcome.Err.Error()
		}
		want := `[{"task_id":"0000000000001","ref":"a","state":"completed","result":{"n":1}},` +
			`{"task_id":"0000000000002","state":"completed","result":"plain text"},` +
			`{"task_id":"0000000000003","state":"completed","result_base64":"/wA="},{"task_id":"0000000000004","state":"deleted"}]`
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q", command, got)
		}
	}
	if files, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(files) != 0 {
		t.Errorf("left behind %v, %v", files, err)
	}
	task := &worker.RawTask{Kind: "job"}
	outcome := worker.Try(t.Context(), handler(t, exec.Config{Command: `echo "${ROWLOCK_PARENTS_FILE-none}"`}), task, nil)
	if string(outcome.Result) != "none\n" {
		t.Errorf("without parents: %q", outcome.Result)
	}
}

// TestParentsFileMarksTruncatedResult checks the result_cut field.
func TestParentsFileMarksTruncatedResult(t *testing.T) {
	for _, c := range []struct {
		command string
		cut     bool
	}{{"seq 1 200000", true}, {"yes ü | tr -d '\\n' | head -c 1100000", true}, {"head -c 1048576 /dev/zero | tr '\\0' x", false}} {
		parent := workertest.RunRaw(t, handler(t, exec.Config{Command: c.command}), "job", nil)
		task := &worker.RawTask{Related: worker.Related{Parents: []worker.Parent{{ID: "0000000000001", State: "completed", Result: parent.Outcome.Result}}}}
		child := worker.Try(t.Context(), handler(t, exec.Config{Command: `tail -c 200 "$ROWLOCK_PARENTS_FILE"`}), task, nil)
		got := string(child.Result)
		if strings.HasSuffix(got, ` bytes]","result_cut":true}]`+"\n") != c.cut || strings.Contains(got, "base64") {
			t.Errorf("%s: got …%s", c.command, got)
		}
	}
}
