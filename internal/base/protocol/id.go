package protocol

import "strings"

// idAlphabet is Crockford's base32: no I, L, O or U.
const idAlphabet = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

// idLength is the number of characters that 64 bits take at five bits each.
const idLength = 13

// FormatID returns the canonical text of a task ID.
func FormatID(v uint64) string {
	var b [idLength]byte
	for i := idLength - 1; i >= 0; i-- {
		b[i] = idAlphabet[v&31]
		v >>= 5
	}
	return string(b[:])
}

// ParseID returns the value of a task ID, or false if s is not one. It accepts lower case, O for 0,
// and I or L for 1.
func ParseID(s string) (uint64, bool) {
	if len(s) != idLength {
		return 0, false
	}
	var v uint64
	for i := range idLength {
		d, ok := idDigit(s[i])
		if !ok || (i == 0 && d > 15) {
			return 0, false
		}
		v = v<<5 | uint64(d)
	}
	return v, true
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
