package store

import (
	"bytes"
	"errors"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// A prefilter must not hide a damaged payload that could have matched. It may skip one whose record rules the task out.
func TestPrefilterKeepsDamageVisible(t *testing.T) {
	d := blankDriver(t)
	d.apply(&task.Cancel{IDs: []task.ID{d.enqueueWord("first", 1), d.enqueueWord("damaged", 1), d.enqueueWord("last", 1)}})
	d.checkpoint(0)
	v := viewTest(t, rot(t, d.s, "payload-damaged"))

	inRecord := func(text string) func([]byte) bool {
		return func(record []byte) bool { return bytes.Contains(record, []byte(text)) }
	}
	inPayload := func(_, payload []byte) bool { return bytes.Equal(payload, []byte("payload-damaged")) }
	for name, c := range map[string]struct {
		prefilter Prefilter
		want      error
	}{
		"by payload":       {Prefilter{Payload: inPayload}, ErrCorrupt},
		"its record":       {Prefilter{Record: inRecord("kind-damaged")}, ErrCorrupt},
		"both":             {Prefilter{Record: inRecord("kind-damaged"), Payload: inPayload}, ErrCorrupt},
		"another's record": {Prefilter{Record: inRecord("kind-last"), Payload: inPayload}, nil},
	} {
		for from := uint64(1); from <= 2; from++ { // from 2, the damaged task is the one that Sift returns for its position
			if _, err := v.Sift(1, from, 4, c.prefilter); !errors.Is(err, c.want) {
				t.Errorf("%s, from %d: got %v, want %v", name, from, err, c.want)
			}
		}
	}
}
