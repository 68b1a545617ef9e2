package errorrecord

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"sync"

	"github.com/rowlock/rowlock/client"
)

// A rebuilt error does not have the original's Is method, so its results for these sentinels are
// recorded.
var (
	mu        sync.Mutex // guards sentinels
	sentinels = []error{
		context.Canceled, context.DeadlineExceeded, errors.ErrUnsupported, io.EOF, io.ErrUnexpectedEOF, os.ErrDeadlineExceeded,
		fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, fs.ErrClosed, fs.ErrInvalid,
		client.ErrInvalid, client.ErrNotFound, client.ErrConflict, client.ErrState, client.ErrStaleLease, client.ErrDraining,
		client.ErrBatchClosed, client.ErrSignalTooLate, client.ErrMailboxFull, client.ErrOverloaded, client.ErrNoSpace, client.ErrNoMemory,
		client.ErrQueueFull, client.ErrPositionLost, client.ErrDenied, client.ErrUnavailable, client.ErrQuotaExceeded,
	}
)

// Register adds sentinels.
func Register(errs ...error) {
	mu.Lock()
	defer mu.Unlock()
	sentinels = slices.DeleteFunc(slices.Concat(sentinels, errs), func(err error) bool { return err == nil })
}

func registered() []error {
	mu.Lock()
	defer mu.Unlock()
	return sentinels
}

// identity names a sentinel across processes.
func identity(err error) string { return typeName(reflect.TypeOf(err)) + ": " + Message(err.Error()) }

func matches(is func(error) bool) (names []string) {
	for _, sentinel := range registered() {
		if is(sentinel) {
			names = append(names, identity(sentinel))
		}
	}
	return names
}
