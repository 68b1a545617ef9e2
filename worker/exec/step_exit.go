package exec

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/rowlock/rowlock/internal/base/stepsocket"
	"github.com/rowlock/rowlock/worker/internal/journal"
	"github.com/rowlock/rowlock/worker/steps"
)

// commandError is the failure of a step's command.
type commandError struct {
	program string
	code    int
	cause   string
}

func (e *commandError) Error() string {
	if e.cause == "" {
		return fmt.Sprintf("%s: exit status %d", e.program, e.code)
	}
	return fmt.Sprintf("%s: exit status %d: %s", e.program, e.code, e.cause)
}

// Disclosed is all that a worker with payload keys stores of the failure.
func (e *commandError) Disclosed() string { return fmt.Sprintf("exit status %d", e.code) }

// ErrorCode gives the final failure of 'rowlock step exec' its code.
func (e *commandError) ErrorCode() string { return strconv.Itoa(e.code) }

// recordedCode finds the exit code in the message of a stored failure that has no code.
var recordedCode = regexp.MustCompile(`: exit status (\d+)(?:$|: )`)

// reported is an error that a step command has returned to the script.
type reported struct {
	err  error
	kept bool // the script may still exit because of it after further step commands
}

// begin forgets the errors that the script has passed when it starts a command.
func (s *script) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errors = slices.DeleteFunc(s.errors, func(r reported) bool { return !r.kept })
}

// distinctive reports whether a script that exits with an error's code, as after a trap, is
// unlikely to have it from another program.
func distinctive(err error) bool {
	code := exitCode(err)
	return code > 2 && code != stepsocket.ExitTimeout && code != stepsocket.ExitChildFailed && code < exitCannotRun
}

// response converts the result of a command, and remembers its error for blame.
func (s *script) response(req stepsocket.Request, output []byte, err error) stepsocket.Response {
	if err == nil {
		return stepsocket.Response{Output: output}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errors = append(s.errors, reported{err, req.Op == stepsocket.Exec || distinctive(err)})
	return stepsocket.Response{Code: exitCode(err), Error: err.Error()}
}

func exitCode(err error) int {
	switch {
	case errors.Is(err, steps.ErrTaskCancelled):
		return stepsocket.ExitCancelled
	case errors.Is(err, steps.ErrSignalTimeout), errors.Is(err, steps.ErrCancelled), errors.Is(err, steps.ErrStepTimeout):
		return stepsocket.ExitTimeout
	}
	if failed, ok := errors.AsType[*commandError](err); ok && failed.code != 0 {
		return failed.code
	}
	if failed, ok := errors.AsType[*steps.StepFailedError](err); ok {
		text := failed.Code
		// matches text: failures that were stored without a code have only the message.
		if match := recordedCode.FindStringSubmatch(failed.Message); text == "" && match != nil {
			text = match[1]
		}
		if code, err := strconv.Atoi(text); err == nil && code > 0 && code < 256 {
			return code
		}
	}
	if _, ok := errors.AsType[*steps.ChildFailedError](err); ok {
		return stepsocket.ExitChildFailed
	}
	return stepsocket.ExitError
}

// blame attaches to a script's failure the error that escaped it: the latest one with the script's
// exit code.
func (s *script) blame(failure error, code int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range slices.Backward(s.errors) {
		if exitCode(r.err) == code {
			return &journal.ScriptError{Err: failure, Escaped: []error{r.err}}
		}
	}
	return failure
}
