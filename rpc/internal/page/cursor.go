package page

import (
	"encoding/base64"
	"encoding/binary"
	"hash/fnv"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// Cursor is a position in a list. Clients see it as an opaque string.
type Cursor struct {
	Kind  byte   // the kind of list
	Query uint32 // the Hash of the query; a cursor is valid only for the same query

	// The position. Unless the kind says otherwise, A is the last ID, or Name is the last name.
	A, B uint64
	Name string
}

// The kinds of lists. Clients hold cursors during an upgrade, so the values must not change.
const (
	LiveTasks           byte = 1
	FinishedTasks       byte = 2 // A is the queue number, B the next sequence, and Name counts the members of a batch
	Queues              byte = 3
	Schedules           byte = 4
	ScheduleHistory     byte = 5
	Workflows           byte = 6
	Batches             byte = 7
	Operations          byte = 40
	NewestFinishedTasks byte = 41 // A, B and Name are the last task's finish time, queue number and sequence
	Tokens              byte = 42
	NewestLiveTasks     byte = 43
	Alerts              byte = 44
	Quotas              byte = 50
	Keys                byte = 51 // A and Name are the pending tasks and the name of the next key

	// Search is the first phase of a search for tasks, and each later phase adds one. Only the query
	// distinguishes its cursors from those of Quotas and Keys.
	Search byte = 50
)

// cursorHead is the encoded length of a cursor without its name.
const cursorHead = 1 + 4 + 8 + 8

// String encodes the cursor for a response.
func (c Cursor) String() string {
	b := make([]byte, cursorHead, cursorHead+len(c.Name))
	b[0] = c.Kind
	binary.BigEndian.PutUint32(b[1:], c.Query)
	binary.BigEndian.PutUint64(b[5:], c.A)
	binary.BigEndian.PutUint64(b[13:], c.B)
	return base64.RawURLEncoding.EncodeToString(append(b, c.Name...))
}

// Parse decodes a cursor, which must be for the given kind of list and query. An empty string
// is the start of the list.
func Parse(s string, kind byte, query uint32) (Cursor, error) {
	c := Cursor{Kind: kind, Query: query}
	if s == "" {
		return c, nil
	}
	bad := fault.Invalid("cursor is not the next_cursor of this list")
	if len(s) > 256 {
		return c, bad
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || len(b) < cursorHead || b[0] != kind || binary.BigEndian.Uint32(b[1:]) != query {
		return c, bad
	}
	c.A = binary.BigEndian.Uint64(b[5:])
	c.B = binary.BigEndian.Uint64(b[13:])
	c.Name = string(b[cursorHead:])
	return c, nil
}

// Hash returns a hash of a list request's parameters.
func Hash(states []task.State, words ...string) uint32 {
	h := fnv.New32a()
	for _, s := range states {
		h.Write([]byte{byte(s)})
	}
	for _, w := range words {
		h.Write([]byte{0})
		h.Write([]byte(w))
	}
	return h.Sum32()
}
