package message

import (
	"encoding/json"
	"unicode/utf8"
)

const (
	maxPortableDepth  = 100
	maxPortableDigits = 1000
)

// IsPortableJSON reports whether a value is JSON that all parsers can read. Some reject deep
// nesting or very long numbers, and would then reject the whole response or list in which the value
// is embedded.
func IsPortableJSON(value []byte) bool {
	if !json.Valid(value) || !utf8.Valid(value) {
		return false
	}
	depth := 0
	digits := 0
	for i := 0; i < len(value); i++ {
		switch c := value[i]; c {
		case '"':
			for i++; value[i] != '"'; i++ {
				if value[i] == '\\' {
					i++
				}
			}
			digits = 0
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			digits = 0
		case ',', ':', ' ', '\t', '\r', '\n':
			digits = 0
		default:
			digits++
		}
		if depth > maxPortableDepth || digits > maxPortableDigits {
			return false
		}
	}
	return true
}
