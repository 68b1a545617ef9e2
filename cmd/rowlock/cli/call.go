package cli

import (
	"context"
	"time"

	"github.com/spf13/pflag"
)

// CallFlags are the flags of the call, whatever its tasks.
type CallFlags struct {
	FromFile    string
	RequestID   string
	Wait        bool
	WaitTimeout time.Duration // 0 is no limit
}

// RequestIDMax leaves room for the number of a batch in the API's 64 bytes.
const RequestIDMax = 48

// Add adds the flags to those of a command.
func (e *CallFlags) Add(flags *pflag.FlagSet) {
	flags.StringVar(&e.FromFile, "from-file", "", "file of tasks (JSON lines, CSV or TSV), or - for stdin")
	RequestIDVar(flags, &e.RequestID)
	flags.BoolVar(&e.Wait, "wait", false, "wait for the task to finish; exit with code 1 unless it completed")
	WaitTimeoutVar(flags, &e.WaitTimeout, "the task continues")
}

// Check says what is wrong with them, and makes up a request ID where none was given.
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

// WaitTimeoutVar adds --wait-timeout to the flags of a command that waits; after says what happens then to what it waits for.
func WaitTimeoutVar(flags *pflag.FlagSet, timeout *time.Duration, after string) {
	flags.DurationVar(timeout, "wait-timeout", 0, "maximum time to wait; "+after+" (default: no limit)")
}

// WaitOnlyTimeout is WaitTimeoutVar for a command that took --timeout for it in its first release, and goes on taking it. Elsewhere
// --timeout is how long an attempt may take.
func WaitOnlyTimeout(flags *pflag.FlagSet, after string) *time.Duration {
	timeout := new(time.Duration)
	WaitTimeoutVar(flags, timeout, after)
	flags.DurationVar(timeout, "timeout", 0, "alias for --wait-timeout")
	flags.Lookup("timeout").Hidden = true
	return timeout
}

// CheckWaitTimeout refuses a timeout that can't be meant.
func CheckWaitTimeout(timeout time.Duration, wait bool) error {
	switch {
	case timeout < 0:
		return Usagef("--wait-timeout %s: want 0s or more; 0s is no limit", timeout)
	case timeout > 0 && !wait:
		return Usagef("--wait-timeout requires --wait")
	}
	return nil
}

// WithTimeout is ctx, for no longer than the timeout unless that is 0.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// Unsure adds to an error after which nobody knows whether the call was executed how to make sure.
func (e *CallFlags) Unsure(err error) error {
	code, text := Explain(context.Background(), err)
	if code != ExitUnavailable && code != ExitFailed {
		return err
	}
	return Exitf(code, "%s; to retry without duplicates, repeat the command with --request-id %s", text, e.RequestID)
}

// RequestIDVar adds --request-id to the flags of a command that changes something. NewRequestID is its value where it isn't given.
func RequestIDVar(flags *pflag.FlagSet, id *string) {
	flags.StringVar(id, "request-id", "", "idempotency key; retries within 24h take effect once (default: random)")
}

const staleUsage = "read the member's local state, which may lag behind the leader"

// StaleFlag adds --stale to the flags of a command that reads.
func StaleFlag(flags *pflag.FlagSet) *bool {
	return flags.Bool("stale", false, staleUsage)
}
