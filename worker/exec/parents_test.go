//go:build linux

package exec_test

import (
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

const marker = `"[rowlock: this result is not available]"`

// TestParentsFile checks that a program can read its parents' results from a file, which is removed afterwards even if the program fails.
func TestParentsFile(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, command := range []string{`cat "$ROWLOCK_PARENTS_FILE"`, `cat "$ROWLOCK_PARENTS_FILE" >&2; exit 1`} {
		parents := []worker.Parent{
			{ID: "0000000000001", Ref: "a", State: "completed", Result: []byte(`{"n":1}`)},
			{ID: "0000000000002", State: "completed", Result: []byte("plain text")},
			{ID: "0000000000003", State: "completed", Result: []byte{0xff, 0}},
			{ID: "0000000000004"},
			{ID: "0000000000005", State: "completed"},
			{ID: "0000000000006", State: "completed", ResultOmitted: true},
		}
		task := &worker.RawTask{Kind: "job", Related: worker.Related{Parents: parents}}
		outcome := worker.Try(t.Context(), handler(t, exec.Config{Command: command}), task, nil)
		got := string(outcome.Result)
		if outcome.Err != nil {
			got = outcome.Err.Error()
		}
		want := `[{"task_id":"0000000000001","ref":"a","state":"completed","result":{"n":1}},` +
			`{"task_id":"0000000000002","state":"completed","result":"plain text"},` +
			`{"task_id":"0000000000003","state":"completed","result_base64":"/wA="},{"task_id":"0000000000004","state":"deleted"},` +
			`{"task_id":"0000000000005","state":"completed"},` +
			`{"task_id":"0000000000006","state":"completed","result":` + marker + `,"result_omitted":true}]`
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

func TestParentsFileFlagsDroppedResult(t *testing.T) {
	for command, want := range map[string]string{
		"seq 1 200000":                          `"result":` + marker + `,"result_dropped":true}]`,
		`head -c 1048577 /dev/zero | tr '\0' x`: `"result":` + marker + `,"result_dropped":true}]`,
		`head -c 1048576 /dev/zero | tr '\0' x`: `xxx"}]`,
	} {
		ran := workertest.RunRaw(t, handler(t, exec.Config{Command: command}), "job", nil)
		parent := worker.Parent{ID: "0000000000001", State: "completed", Result: ran.Outcome.Result}
		task := &worker.RawTask{Related: worker.Related{Parents: []worker.Parent{parent}}}
		child := worker.Try(t.Context(), handler(t, exec.Config{Command: `tail -c 200 "$ROWLOCK_PARENTS_FILE"`}), task, nil)
		if got := string(child.Result); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("%s: got …%s", command, got)
		}
		if err := parent.Decode(new(client.Bytes)); (err != nil) != strings.Contains(want, "dropped") {
			t.Errorf("%s: Decode returned %v", command, err)
		}
	}
}
