package cli

import (
	"context"
	"regexp"
	"strconv"
)

// taskIndexPrefix matches the prefix with which the API identifies the invalid task in a request.
var taskIndexPrefix = regexp.MustCompile(`^tasks\[(\d+)\][.:]? ?`)

// InLine rewrites a validation error to name the input line of the rejected task. lines has the
// line number of each task in the request, or 0 for a task that did not come from a file.
func InLine(err error, lines []int) error {
	code, text := Explain(context.Background(), err)
	if code != ExitUsage {
		return err
	}
	n := 0
	if at := taskIndexPrefix.FindStringSubmatch(text); at != nil {
		n, _ = strconv.Atoi(at[1]) // The pattern matches only digits.
		text = text[len(at[0]):]
	} else if len(lines) > 1 {
		return err
	}
	if n >= len(lines) || lines[n] == 0 {
		return err
	}
	return Exitf(code, "line %d: %s", lines[n], text)
}
