package task

import (
	"errors"
	"testing"
)

// TestEditKeepsUnchangedPayloads checks that a payload that the expression does not change keeps its bytes and is reported as unchanged.
func TestEditKeepsUnchangedPayloads(t *testing.T) {
	for _, c := range []struct {
		payload, edit, want string
		same                bool
	}{
		{`{"to": "ADA", "n": 12345678901234567890}`, ".to |= ascii_downcase", `{"n":12345678901234567890,"to":"ada"}`, false},
		{`{"to": "ada", "n": 1.50}`, ".to |= ascii_downcase", `{"to": "ada", "n": 1.50}`, true},
		{`{"id": 7}`, "if .to then .to = 1 else . end", `{"id": 7}`, true},
		{`{"id": 7}`, "del(.to)", `{"id": 7}`, true},
		{`{"id": 7}`, ".to = null", `{"id":7,"to":null}`, false},
	} {
		e := &edit{text: c.edit}
		if err := e.compile(); err != nil {
			t.Fatal(err)
		}
		if got, same, err := e.apply(t.Context(), []byte(c.payload)); err != nil || string(got) != c.want || same != c.same {
			t.Errorf("%s of %s: got %s, %v, %v, want %s, %v", c.edit, c.payload, got, same, err, c.want, c.same)
		}
	}
	e := &edit{text: "select(.to) | .to = 1"}
	if err := e.compile(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := e.apply(t.Context(), []byte(`{}`)); !errors.Is(err, errSkipped) {
		t.Errorf("expression without a result: got %v, want errSkipped", err)
	}
}
