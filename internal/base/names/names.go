// Package names has the rule that the names of queues, schedules, members, tokens and clients share.
package names

// Valid reports whether name has 1 to maxLength letters, digits, dots, underscores and hyphens, and starts with a letter or digit.
//
// A regular expression with such a bound takes up to half a millisecond to compile, which every start of a program would pay.
func Valid(name string, maxLength int) bool {
	if len(name) == 0 || len(name) > maxLength {
		return false
	}
	for i := range len(name) {
		c := name[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case i > 0 && (c == '.' || c == '_' || c == '-'):
		default:
			return false
		}
	}
	return true
}
