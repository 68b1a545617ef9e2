package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"testing"
)

// TestNoSpaceErrors checks which errors become ErrNoSpace. A failed fsync must not.
func TestNoSpaceErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		full bool
	}{
		{&fs.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}, true},
		{&fs.PathError{Op: "write", Path: "x", Err: syscall.EDQUOT}, true},
		{&fs.PathError{Op: "write", Path: "x", Err: syscall.EFBIG}, true},
		{fmt.Errorf("wrapped: %w", &fs.PathError{Op: "truncate", Path: "x", Err: syscall.ENOSPC}), true},
		{errors.New("file resize error: truncate x: no space left on device"), true},
		{errors.New("file resize error: truncate x: input/output error"), false},
		{errors.New("file sync error: sync x: no space left on device"), false},
		{&fs.PathError{Op: "write", Path: "x", Err: syscall.EIO}, false},
		{&fs.PathError{Op: "sync", Path: "x", Err: syscall.ENOSPC}, false},
		{&os.LinkError{Op: "rename", Old: "x", New: "y", Err: syscall.EDQUOT}, true},
		{&os.LinkError{Op: "rename", Old: "x", New: "y", Err: syscall.EIO}, false},
		{syscall.ENOSPC, false}, // fdatasync returns a bare errno
		{nil, false},
	} {
		got := NoSpace(c.err)
		if errors.Is(got, ErrNoSpace) != c.full {
			t.Errorf("%v becomes %v", c.err, got)
		}
		if c.err != nil && !errors.Is(got, c.err) {
			t.Errorf("%v is lost in %v", c.err, got)
		}
	}
}
