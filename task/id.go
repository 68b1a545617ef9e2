package task

import (
	"errors"
	"strings"
)

// ID identifies a task. The machine assigns IDs in increasing order and never reuses one. The upper 12 bits are reserved for a partition
// number and are currently zero. The other bits suffice for IDs that follow the clock (see maxClockID).
type ID uint64

// idAlphabet is Crockford's base32: no I, L, O or U.
const idAlphabet = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

// idLength is the number of characters that 64 bits take at five bits each.
const idLength = 13

// ErrBadID is returned by ParseID for anything that isn't a task ID.
var ErrBadID = errors.New("not a task ID: want 13 characters of Crockford base32, such as 000000000001A")

// String returns the ID as 13 characters of Crockford base32. The strings sort in the same order as the IDs.
func (id ID) String() string {
	var b [idLength]byte
	v := uint64(id)
	for i := idLength - 1; i >= 0; i-- {
		b[i] = idAlphabet[v&31]
		v >>= 5
	}
	return string(b[:])
}

// MarshalText encodes the ID as String does.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText decodes the ID with ParseID.
func (id *ID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseID(string(b))
	return err
}

// ParseID parses the output of ID.String. As Crockford specifies, it accepts lower case, O for 0, and I or L for 1.
func ParseID(s string) (ID, error) {
	if len(s) != idLength {
		return 0, ErrBadID
	}
	var v uint64
	for i := range idLength {
		d, ok := idDigit(s[i])
		if !ok || (i == 0 && d > 15) {
			return 0, ErrBadID
		}
		v = v<<5 | uint64(d)
	}
	return ID(v), nil
}

func idDigit(c byte) (byte, bool) {
	if c >= 'a' && c <= 'z' {
		c -= 'a' - 'A'
	}
	switch c {
	case 'O':
		c = '0'
	case 'I', 'L':
		c = '1'
	}
	d := strings.IndexByte(idAlphabet, c)
	return byte(d), d >= 0
}
