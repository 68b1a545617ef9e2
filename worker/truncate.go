package worker

import (
	"strings"

	"github.com/rowlock/rowlock/internal/base/excerpt"
)

// clip truncates s to at most n bytes at a character boundary, and replaces invalid UTF-8, which
// protobuf cannot encode. A truncated result is a copy, so it does not keep the original string in
// memory.
func clip(s string, n int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= n {
		return s
	}
	return strings.Clone(excerpt.Head(s, n))
}
