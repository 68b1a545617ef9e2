package bucket

import (
	"context"
	"errors"
	"io"
)

// errEnded is returned to the writer of a Stream after the destination has failed.
var errEnded = errors.New("the destination stopped reading")

// brokenSource wraps the error of a Stream's writer. Without it, Put would take an io.EOF from the
// writer for the normal end of the data, and store a truncated object.
type brokenSource struct{ err error }

func (b *brokenSource) Error() string { return b.err.Error() }
func (b *brokenSource) Unwrap() error { return b.err }

// Stream stores the data that write produces as an object, and returns its size. The context passed
// to write is cancelled if the destination fails. A failure never leaves a partial object.
//
// Stream returns the error of write if that caused the failure, and otherwise the error of Put.
func Stream(ctx context.Context, to Bucket, name string, write func(ctx context.Context, w io.Writer) error) (size int64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	wrote := make(chan error, 1)
	go func() {
		err := write(ctx, w)
		if err == nil {
			_ = w.Close() // marks the end of the object
		} else {
			_ = w.CloseWithError(&brokenSource{err})
		}
		wrote <- err
	}()
	size, putErr := to.Put(ctx, name, r)
	_ = r.CloseWithError(errEnded)
	if putErr != nil { // cancel write, which may be blocked on something other than the pipe
		select {
		case err := <-wrote:
			wrote <- err
		default:
			cancel()
		}
	}
	switch writeErr := <-wrote; {
	case putErr == nil:
		return size, writeErr
	case writeErr != nil && errors.Is(putErr, writeErr): // Put failed only because write did
		return 0, writeErr
	default:
		return 0, putErr
	}
}
