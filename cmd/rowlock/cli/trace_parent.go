package cli

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxTraceParent is the longest trace context that the API accepts, in bytes.
const maxTraceParent = 512

// TraceParent returns the trace context in TRACEPARENT. A platform may set it for every process, so
// a value that the API would reject is ignored with a warning.
func (p *Program) TraceParent() string {
	value := p.Getenv("TRACEPARENT")
	if len(value) > maxTraceParent || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
		fmt.Fprintln(p.Stderr, "rowlock: warning: ignoring TRACEPARENT, which is not a trace context")
		return ""
	}
	return value
}
