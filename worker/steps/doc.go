// Package steps lets a task resume where it stopped, wait without holding a worker, and fan out to
// children.
//
//	func refund(ctx context.Context, t *worker.Task[Refund]) error {
//		if err := steps.Exec(ctx, "ask", askManager); err != nil {
//			return err
//		}
//		approved, err := steps.Wait[bool](ctx, "approval", 72*time.Hour)
//		if err != nil || !approved {
//			return err
//		}
//		return steps.Exec(ctx, "pay", pay)
//	}
//
// A task has a journal of named entries. Each attempt runs the handler from the top, and calls
// whose entry exists return the recorded value. Code outside steps runs again every time. Entries
// are found by kind and name, so use [Patched] to add or rename a step. Using a name twice in one
// attempt is a permanent error. All functions need the handler's context.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// # Values
//
// Values are encoded as JSON, except that a []byte is stored unchanged, and are limited to 1 MiB.
// An empty value decodes to the zero value. The client's codec applies to them as it does to
// payloads.
//
// # Suspension
//
// A call that has to wait returns [ErrSuspended], which the handler should return. The task then
// holds no lease, and the attempt is not counted. Ignoring the error does not help: all later calls
// return it too, and the task suspends whatever the handler returns.
//
// Steps and waits can run in concurrent goroutines. A wait then blocks until the others have been
// outside this package for half a second. [Parallel] knows its branches, so it needs no such delay.
// Goroutines have no guaranteed order, so race steps with [Candidate] and [First], which records
// the winner.
//
// # Errors
//
// A step retries by itself, and the handler sees only its final failure: a [StepFailedError] that
// is the same at every replay.
//
// Problems with the journal itself, such as a duplicate name or a value that is too large, fail the
// attempt even if the handler ignores the error. So does a call that is interrupted because the
// attempt was cancelled, as at a shutdown: all later calls, including [Cursor.Save], return its
// error.
package steps
