package jsonvalue

import "regexp"

// longDigits is the length of the shortest integer that a float64 cannot hold.
const longDigits = 16

// token matches the strings and numbers of valid JSON.
var token = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*`)

// hasLongInteger reports whether JSON may have an integer of at least longDigits digits that
// matches, where nil matches all. Every value pays for this check, so it reads only one byte in
// longDigits, and can be misled by digits inside a string.
func hasLongInteger(data []byte, matches func(digits []byte) bool) bool {
	for i := longDigits - 1; i < len(data); i += longDigits {
		if !isDigit(data[i]) {
			continue
		}
		start := i
		for start > 0 && isDigit(data[start-1]) {
			start--
		}
		for i < len(data) && isDigit(data[i]) {
			i++
		}
		isOther := start > 0 && (data[start-1] == '.' || data[start-1] == '"')
		if i-start >= longDigits && !isOther && (matches == nil || matches(data[start:i])) {
			return true
		}
	}
	return false
}

func isDigit(b byte) bool { return '0' <= b && b <= '9' }
