package cli

import (
	"context"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/internal/base/advice"
)

// CallFlags are the flags that apply to an enqueue request as a whole, rather than to its tasks.
type CallFlags struct {
	FromFile    string
	RequestID   string
	Wait        bool
	WaitTimeout time.Duration // 0 means no limit
}

// RequestIDMax is the maximum length of --request-id. It is below the API's limit of 64 bytes so
// that a batch number can be appended.
const RequestIDMax = 48

// Add registers the flags.
func (e *CallFlags) Add(flags *pflag.FlagSet) {
	flags.StringVar(&e.FromFile, "from-file", "", "file of tasks (JSON lines, CSV or TSV), or - for stdin")
	RequestIDVar(flags, &e.RequestID)
	flags.BoolVar(&e.Wait, "wait", false, "wait for the task to finish; exit with code 1 unless it completed")
	WaitTimeoutVar(flags, &e.WaitTimeout, "the task continues")
}

// Check validates the flags, and generates a request ID if none was given.
func (e *CallFlags) Check() error {
	switch {
	case len(e.RequestID) > RequestIDMax:
		return Usagef("--request-id of %d bytes: want at most %d", len(e.RequestID), RequestIDMax)
	case e.FromFile != "" && e.Wait:
		return Usagef("--from-file and --wait are mutually exclusive")
	}
	if err := CheckWaitTimeout(e.WaitTimeout, e.Wait); err != nil {
		return err
	}
	if e.RequestID == "" {
		e.RequestID = NewRequestID()
	}
	return nil
}

// WaitTimeoutVar registers --wait-timeout. after is the part of the help text that describes what
// happens when the timeout expires.
func WaitTimeoutVar(flags *pflag.FlagSet, timeout *time.Duration, after string) {
	flags.DurationVar(timeout, "wait-timeout", 0, "maximum time to wait; "+after+" (default: no limit)")
}

// CheckWaitTimeout rejects a negative timeout, and a timeout without --wait.
func CheckWaitTimeout(timeout time.Duration, wait bool) error {
	switch {
	case timeout < 0:
		return Usagef("--wait-timeout %s: want 0s or more; 0s is no limit", timeout)
	case timeout > 0 && !wait:
		return Usagef("--wait-timeout requires --wait")
	}
	return nil
}

// WithTimeout is like context.WithTimeout, except that a timeout of 0 means no limit.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// Unsure adds a hint to an error that leaves the outcome of the request unknown. The hint names the
// request ID with which the command can be repeated safely. Other errors are returned unchanged.
func (e *CallFlags) Unsure(err error) error {
	code, text := Explain(context.Background(), err)
	if code != ExitUnavailable && code != ExitFailed {
		return err
	}
	return Exitf(code, "%s; to retry without duplicates, repeat the command with --request-id %s", text, advice.ShellWord(e.RequestID))
}

// RequestIDVar registers --request-id for a command that changes state. If the flag is not set, the
// command should use NewRequestID.
func RequestIDVar(flags *pflag.FlagSet, id *string) {
	flags.StringVar(id, "request-id", "", "idempotency key; retries within 24h take effect once (default: random)")
}

const staleUsage = "read the member's local state, which may lag behind the leader"

// StaleFlag registers --stale for a command that reads state.
func StaleFlag(flags *pflag.FlagSet) *bool {
	return flags.Bool("stale", false, staleUsage)
}
