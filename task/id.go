package task

import (
	"cmp"
	"errors"

	"github.com/rowlock/rowlock/internal/base/protocol"
)

// ID identifies a task. The machine assigns IDs in increasing order and never reuses one. The upper
// 12 bits are reserved for a partition number and are currently zero. The other bits suffice for
// IDs that follow the clock (see maxClockID).
type ID uint64

// ErrBadID is returned by ParseID for anything that isn't a task ID.
var ErrBadID = errors.New("not a task ID: want 13 characters of Crockford base32, such as 000000000001A")

// String returns the ID as 13 characters of Crockford base32. The strings sort in the same order as
// the IDs.
func (id ID) String() string { return protocol.FormatID(uint64(id)) }

// Compare orders IDs by their value, which is the order in which they were assigned.
func (id ID) Compare(other ID) int { return cmp.Compare(id, other) }

// MarshalText encodes the ID as String does.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText decodes the ID with ParseID.
func (id *ID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseID(string(b))
	return err
}

// ParseID parses the output of ID.String. As Crockford specifies, it accepts lower case, O for 0,
// and I or L for 1.
func ParseID(s string) (ID, error) {
	v, ok := protocol.ParseID(s)
	if !ok {
		return 0, ErrBadID
	}
	return ID(v), nil
}
