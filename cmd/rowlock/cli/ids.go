package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/task"
)

// IDsPerCall is the API's limit on the number of task IDs in one request.
const IDsPerCall = 1000

// maxIDLineBytes is the maximum length of a line when IDs are read from stdin.
const maxIDLineBytes = 64 << 10

// NewRequestID returns a random request ID, which makes a request safe to retry.
func NewRequestID() string { return rand.Text() }

// TaskID validates a task ID and returns its canonical form.
func TaskID(arg string) (string, error) {
	id, err := parseID(arg)
	if err != nil {
		return "", Usagef("%q is not a task ID: want 13 characters, such as 000000000001A, or the ID without any leading zeros, such as 1A", arg)
	}
	return id.String(), nil
}

// parseID parses a full ID, or a short form without the leading zeros.
//
// Commands delete tasks by ID, so a mistyped argument must not be taken for the ID of an unrelated
// task. A short form therefore cannot start with a zero, because it could be a full ID that was
// truncated. It also cannot look like a word, such as "all" or "every".
func parseID(arg string) (task.ID, error) {
	const length = 13
	if len(arg) < length && arg != "" {
		if strings.ContainsAny(arg, "iIlLoOuU") || arg[0] == '0' || (strings.ToUpper(arg) != arg && !strings.ContainsAny(arg, "0123456789")) {
			return 0, task.ErrBadID
		}
		arg = strings.Repeat("0", length-len(arg)) + arg
	}
	return task.ParseID(arg)
}

// BatchID is like TaskID for a batch ID, which has the same format.
func BatchID(arg string) (string, error) {
	id, err := parseID(arg)
	if err != nil {
		return "", Usagef("%q is not a batch ID: want 13 characters, as printed by 'rowlock batch create' and 'rowlock batch list'", arg)
	}
	return id.String(), nil
}

// WorkflowID is like TaskID for a workflow ID, which is the ID of the workflow's first task.
func WorkflowID(arg string) (string, error) {
	id, err := parseID(arg)
	if err != nil {
		return "", Usagef("%q is not a workflow ID: want 13 characters, "+
			"as printed by 'rowlock workflow submit' and 'rowlock workflow list'", arg)
	}
	return id.String(), nil
}

// AboutTask adds the task ID to err, unless the message already contains it.
func AboutTask(id string, err error) error {
	// matches text: only to avoid naming the task twice.
	if err == nil || strings.Contains(err.Error(), id) {
		return err
	}
	return fmt.Errorf("task %s: %w", id, err)
}

// TaskIDs validates the task IDs in args. The argument "-" reads more IDs from stdin, one per line.
// Stdin may be empty, so an empty result means no tasks, and never all of them.
func (p *Program) TaskIDs(args []string) ([]string, error) {
	var ids []string
	for _, arg := range args {
		if arg != "-" {
			id, err := TaskID(arg)
			if err != nil {
				return nil, err
			}
			ids = append(ids, id)
			continue
		}
		err := input.Lines(p.Stdin, maxIDLineBytes, func(n int, line []byte) error {
			id, err := TaskID(string(line))
			if err != nil {
				return &input.LineError{Line: n, Err: err}
			}
			ids = append(ids, id)
			return nil
		})
		if line, ok := errors.AsType[*input.LineError](err); ok {
			return nil, Usagef("stdin, %s", line)
		}
		if err != nil {
			return nil, fmt.Errorf("reading IDs from stdin: %w", err)
		}
	}
	if len(args) == 0 {
		return nil, Usagef("no task IDs were given")
	}
	return ids, nil
}
