package client

import (
	"encoding/json"
	"errors"
)

// Receipt is the outcome of enqueueing one task.
type Receipt struct {
	// ID is the task's ID.
	ID string
	// Existing reports that the unique key was in use. ID is then the task that holds it.
	Existing bool
	// Err is the reason why the task was refused, or nil if it was accepted.
	Err error
}

// receiptJSON is the JSON form of a Receipt. A step's result can have it, so it is stored data.
type receiptJSON struct {
	ID       string `json:"id,omitempty"`
	Existing bool   `json:"existing"`
	Error    string `json:"error,omitempty"`
	Err      *Error `json:"Err,omitempty"`
}

// MarshalJSON uses the API's field names: id, existing and error. Err has the fields of an [Error].
func (r Receipt) MarshalJSON() ([]byte, error) {
	written := receiptJSON{ID: r.ID, Existing: r.Existing}
	if r.Err != nil {
		written.Error = r.Err.Error()
		written.Err, _ = errors.AsType[*Error](r.Err)
	}
	return json.Marshal(written)
}

// UnmarshalJSON reads the output of MarshalJSON. For an error that is not an [Error], only the
// message is preserved.
func (r *Receipt) UnmarshalJSON(text []byte) error {
	var read receiptJSON
	if err := json.Unmarshal(text, &read); err != nil {
		return err
	}
	*r = Receipt{ID: read.ID, Existing: read.Existing}
	switch {
	case read.Err != nil && read.Err.Code != 0:
		r.Err = read.Err
	case read.Error != "":
		r.Err = errors.New(read.Error)
	}
	return nil
}
