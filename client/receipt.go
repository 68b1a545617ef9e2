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

// MarshalJSON uses the API's field names: id, existing and error. It also writes the Go field
// names, for compatibility.
func (r Receipt) MarshalJSON() ([]byte, error) {
	text := ""
	if r.Err != nil {
		text = r.Err.Error()
	}
	type plain Receipt
	return json.Marshal(struct {
		SnakeID       string `json:"id,omitempty"`
		SnakeExisting bool   `json:"existing"`
		SnakeError    string `json:"error,omitempty"`
		plain
	}{r.ID, r.Existing, text, plain(r)})
}

// UnmarshalJSON reads the output of MarshalJSON. For an error that is not an [Error], only the
// message is preserved.
func (r *Receipt) UnmarshalJSON(text []byte) error {
	var read struct {
		ID       string
		Existing bool
		Error    string
		Err      *Error
	}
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
