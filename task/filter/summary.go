package filter

import (
	"regexp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/internal/base/excerpt"
)

// maxSummary is the maximum length of an error summary, in bytes.
const maxSummary = 300

var colorCode = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// ErrorSummary returns the line of an error message that names its cause, such as the last line of
// a Python traceback.
func ErrorSummary(message string) string {
	if strings.Contains(message, "\x1b") {
		message = colorCode.ReplaceAllString(message, "")
	}
	line := strings.TrimSpace(message)
	if strings.Contains(line, "\n") {
		lines := slices.DeleteFunc(strings.Split(line, "\n"), func(l string) bool { return strings.TrimSpace(l) == "" })
		line = strings.TrimSpace(causeLine(lines))
	}
	if len(line) <= maxSummary {
		return line
	}
	return excerpt.Marked(line, maxSummary-len("…"))
}

func causeLine(lines []string) string {
	// 'rowlock worker --exec' reports the exit status, followed by the end of the program's output.
	output := false
	if status, rest, ok := strings.Cut(lines[0], ": "); ok && strings.HasPrefix(status, "exit status ") {
		lines[0] = rest
		output = true
	}
	// Python: the exception follows the last frame.
	if i := lastIndex(lines, func(l string) bool { return strings.HasPrefix(l, `  File "`) }); i >= 0 {
		if k := slices.IndexFunc(lines[i:], func(l string) bool { return l[0] != ' ' && l[0] != '\t' }); k >= 0 {
			return lines[i+k]
		}
	}
	// Java: the last "Caused by" is the root cause.
	if i := lastIndex(lines, func(l string) bool { return strings.HasPrefix(l, "Caused by: ") }); i >= 0 {
		return strings.TrimPrefix(lines[i], "Caused by: ")
	}
	for i, l := range lines {
		switch {
		case strings.HasPrefix(l, "panic: "), strings.HasPrefix(l, "fatal error: "): // Go
			return l
		case strings.Contains(l, " panicked at ") && strings.HasSuffix(l, ":") && i+1 < len(lines): // Rust
			return lines[i+1]
		case i > 0 && (l[0] == ' ' || l[0] == '\t') && strings.HasPrefix(strings.TrimSpace(l), "at "): // JavaScript, Java, .NET
			return lines[max(lastIndex(lines[:i], mentionsError), 0)]
		}
	}
	if !output { // no known format
		return strings.Join(strings.Fields(strings.Join(lines, " ")), " ")
	}
	if i := lastIndex(lines, mentionsError); i >= 0 {
		return lines[i]
	}
	return lines[len(lines)-1]
}

func mentionsError(line string) bool {
	line = strings.ToLower(line)
	return slices.ContainsFunc([]string{"error", "exception", "fatal", "failed"}, func(w string) bool { return strings.Contains(line, w) })
}

func lastIndex(lines []string, match func(string) bool) int {
	for i, l := range slices.Backward(lines) {
		if match(l) {
			return i
		}
	}
	return -1
}
