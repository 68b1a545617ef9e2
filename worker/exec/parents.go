package exec

import (
	"encoding/json"
	"fmt"
	"os"
	"unicode/utf8"

	"github.com/rowlock/rowlock/worker"
)

// unavailableResult stands for a result that was dropped or omitted. A missing field would be null
// in jq, which sums and joins skip silently.
const unavailableResult = `"[rowlock: this result is not available]"`

// fileParent is an entry of ROWLOCK_PARENTS_FILE. A JSON result is embedded as a value, and other
// text as a string.
type fileParent struct {
	ID            string          `json:"task_id"`
	Ref           string          `json:"ref,omitempty"`
	State         string          `json:"state"`
	Result        json.RawMessage `json:"result,omitempty"`
	ResultBase64  []byte          `json:"result_base64,omitempty"` // set if the result is neither JSON nor text
	ResultOmitted bool            `json:"result_omitted,omitempty"`
	ResultDropped bool            `json:"result_dropped,omitempty"`
}

// writeParents writes the task's parents to a file that only this user can read. The caller must
// call remove. path is "" if the task has no parents.
func writeParents(t *worker.RawTask) (path string, remove func() error, err error) {
	none := func() error { return nil }
	if len(t.Parents) == 0 {
		return "", none, nil
	}
	list := make([]fileParent, 0, len(t.Parents))
	for _, p := range t.Parents {
		list = append(list, fileParentOf(p))
	}
	text, err := json.Marshal(list)
	if err != nil {
		return "", none, fmt.Errorf("exec: parents: %w", err)
	}
	file, err := os.CreateTemp("", "rowlock-parents-*.json")
	if err != nil {
		return "", none, fmt.Errorf("exec: parents: %w", err)
	}
	remove = func() error { return os.Remove(file.Name()) }
	_, err = file.Write(append(text, '\n'))
	if closed := file.Close(); err == nil {
		err = closed
	}
	if err != nil {
		_ = remove() // the write error is more informative
		return "", none, fmt.Errorf("exec: parents: %w", err)
	}
	return file.Name(), remove, nil
}

func fileParentOf(p worker.Parent) fileParent {
	f := fileParent{ID: p.ID, Ref: p.Ref, State: string(p.State), ResultOmitted: p.ResultOmitted, ResultDropped: p.ResultDropped()}
	if f.State == "" {
		f.State = "deleted"
	}
	switch {
	case f.ResultDropped, f.ResultOmitted:
		f.Result = json.RawMessage(unavailableResult)
	case len(p.Result) == 0:
	case json.Valid(p.Result):
		f.Result = p.Result
	case utf8.Valid(p.Result):
		if text, err := json.Marshal(string(p.Result)); err == nil {
			f.Result = text
		}
	default:
		f.ResultBase64 = p.Result
	}
	return f
}
