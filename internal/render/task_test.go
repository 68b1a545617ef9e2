package render

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestMatchesDescribePayloads(t *testing.T) {
	for payload, want := range map[string]string{
		`{"order":4711}`: `{"order":4711}`, "plain text": "plain text", "\x00\xff": "(binary)",
		"\xf5rowlock" + strings.Repeat("\x01", 64): "encrypted with key 0101",
	} {
		var table Table
		Matches(now)(&table, []Task{NewTask(&rowlockv1.Task{Payload: []byte(payload)})})
		var b bytes.Buffer
		if err := table.Write(&b); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("%q: got %q, %v; want %q", payload, b.String(), err, want)
		}
	}
}
