// Package result stores the output of a program or an endpoint as a task's result.
package result

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/worker"
)

// endBytes is how much of a dropped value goes to the task's output. The worker always has room for
// it.
const endBytes = 32 << 10

// Store sets the task's result to output, or marks it as dropped if it is too large. The work is
// done either way, so only an error of the codec fails the attempt.
func Store(t *worker.RawTask, output largevalue.Output) (dropped bool, _ error) {
	if len(output) <= largevalue.Limit { // a longer one may be incomplete, so a codec must not make it fit
		if err := t.SetResult([]byte(output)); !errors.Is(err, worker.ErrResultTooLarge) {
			return false, err
		}
	}
	return true, Drop(t)
}

// Drop marks the task's result as dropped.
func Drop(t *worker.RawTask) error { return t.SetResult([]byte(largevalue.Dropped)) }

// ShowEnd says in the task's output that a value was dropped, and adds the value's end.
func ShowEnd(t *worker.RawTask, what string, output []byte) {
	end := bytes.TrimSuffix(output[max(0, len(output)-endBytes):], []byte("\n"))
	fmt.Fprintf(t.Output(), "\nrowlock: %s exceeds the limit of 1 MiB, and is dropped. It ends with:\n%s\n", what, end)
}
