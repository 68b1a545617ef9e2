// Package record reads files of exported tasks. It is separate from package taskfile, which the
// SDK's relay links, because the format of an export belongs to the command line's output.
package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxRecordBytes is enough for the JSON form of any task that fits in a request of 4 MiB.
const maxRecordBytes = 16 << 20

// Each calls fn for each task in a file that 'rowlock task export' or 'rowlock backup extract'
// wrote, and stops at the first error.
func Each(f *taskfile.File, fn func(line int, t *rowlockv1.Task) error) error {
	return f.Scan(maxRecordBytes, func(number int, text []byte) error {
		t, err := parseRecord(text)
		if err != nil {
			return taskfile.InLine(number, err)
		}
		return fn(number, t)
	})
}

// parseRecord parses one exported task, including its ID, state and history.
func parseRecord(text []byte) (*rowlockv1.Task, error) {
	if err := input.CheckJSON(text); err != nil {
		return nil, err
	}
	var name struct {
		ID *string `json:"id"`
	}
	if err := json.Unmarshal(text, &name); err == nil && name.ID == nil {
		return nil, errors.New("id is missing: an import keeps task IDs; to create new tasks, use 'rowlock enqueue --from-file'")
	}
	var t render.Task
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&t); err != nil {
		return nil, recordError(err)
	}
	return t.Proto()
}

// recordError rewrites an encoding/json error in terms of the file format instead of Go types.
func recordError(err error) error {
	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if kind.Field == "" {
			return fmt.Errorf("want a JSON object, got %s", kind.Value)
		}
		return fmt.Errorf("%s can't be a %s", kind.Field, kind.Value)
	}
	text := strings.TrimPrefix(err.Error(), "json: ")
	if strings.HasPrefix(text, "illegal base64") {
		return errors.New("payload_base64, result_base64 or value_base64 isn't base64")
	}
	if strings.HasPrefix(text, "parsing time") {
		return errors.New("want times such as 2030-01-31T08:00:00Z")
	}
	return errors.New(text)
}
