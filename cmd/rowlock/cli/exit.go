package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/bucket"
)

// Exit codes, which are the same for every command.
const (
	ExitDone        = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitRefused     = 4
	ExitUnavailable = 5
	ExitDiffers     = 6 // a dry run of 'rowlock apply' has found changes or drift
)

// ExitError makes the program exit with Code. Text is empty if the command's output has already
// reported the problem.
type ExitError struct {
	Code int
	Text string
}

func (e *ExitError) Error() string { return e.Text }

// Exitf returns an ExitError with the given code and a formatted message.
func Exitf(code int, format string, args ...any) error {
	return &ExitError{Code: code, Text: fmt.Sprintf(format, args...)}
}

// Explain returns the exit code and the message for an error.
func Explain(ctx context.Context, err error) (code int, text string) {
	if usage, ok := errors.AsType[*UsageError](err); ok {
		return ExitUsage, usage.text
	}
	if exit, ok := errors.AsType[*ExitError](err); ok {
		return exit.Code, exit.Text
	}

	text = err.Error()
	refusal, refused := errors.AsType[*client.Error](err)
	switch {
	case ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, client.ErrUnknownOutcome)):
		return ExitFailed, "interrupted"
	case errors.Is(err, client.ErrInvalid), errors.Is(err, bucket.ErrAddress):
		return ExitUsage, text
	case errors.Is(err, client.ErrNotFound), errors.Is(err, backup.ErrNone), errors.Is(err, bucket.ErrMissing):
		return ExitNotFound, text
	case errors.Is(err, client.ErrDenied), errors.Is(err, client.ErrState), errors.Is(err, client.ErrConflict),
		errors.Is(err, client.ErrOverloaded), errors.Is(err, client.ErrNoSpace), errors.Is(err, client.ErrQueueFull),
		errors.Is(err, bucket.ErrRefused), errors.Is(err, client.ErrPositionLost), errors.Is(err, store.ErrLocked), errors.Is(err, identity.ErrOtherNode),
		errors.Is(err, offline.ErrUnfinished), errors.Is(err, client.ErrNoMemory):
		return ExitRefused, text
	case refused && refusal.Reason == protocol.ReasonFeatureLevel: // its status code depends on who has noticed
		return ExitRefused, text
	case refused && refusal.Code == codes.Unimplemented:
		return ExitFailed, "the server does not support this request: upgrade it to this program's version (" + text + ")"
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrUnknownOutcome), errors.Is(err, context.DeadlineExceeded):
		return ExitUnavailable, text
	}
	return ExitFailed, text
}

// ExitCode returns the exit code for the gRPC status code of one item in a multi-item response.
func ExitCode(code int32) int {
	exit, _ := Explain(context.Background(), &client.Error{Code: codes.Code(code)})
	return exit
}

// OneLine joins the lines of a multi-line error message, such as a parser's.
func OneLine(text string) string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line)
	}
	return strings.Join(lines, " ")
}
