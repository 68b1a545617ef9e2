package worker

import (
	"strings"
	"unicode/utf8"
)

// clip truncates s to at most n bytes at a character boundary, and replaces invalid UTF-8, which
// protobuf cannot encode. A truncated result is a copy, so it does not keep the original string in
// memory.
func clip(s string, n int) string {
	if len(s) > n {
		s = strings.Clone(truncateAtRune(s, n))
	}
	return truncateAtRune(strings.ToValidUTF8(s, "\uFFFD"), n)
}

// truncateAtRune returns the longest prefix of s that has at most n bytes and does not split a
// character.
func truncateAtRune(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}
