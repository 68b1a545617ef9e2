package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
)

// ErrNoSpace means that the disk is full. Nothing was changed, and the call can be retried when
// space is available.
var ErrNoSpace = nodeerror.ErrNoSpace

// NoSpace wraps err in ErrNoSpace if a write, or the creation of a directory entry, failed because
// of a full disk, a quota or a file size limit. It returns other errors unchanged.
//
// ErrNoSpace tells the caller that a retry is safe, so NoSpace must not match a failed fsync. An
// fsync that runs out of space has lost data that a write had accepted, and is fatal like any other
// failed fsync. The cases are distinguished by their form: bbolt returns a failed write as
// *fs.PathError, a failed fsync as a bare errno, and a failed truncate as text.
func NoSpace(err error) error {
	if err == nil {
		return nil
	}
	if pe, ok := errors.AsType[*fs.PathError](err); ok && isFull(pe.Err) && (pe.Op == "write" || pe.Op == "truncate" || pe.Op == "open") {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	if le, ok := errors.AsType[*os.LinkError](err); ok && isFull(le.Err) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	if text := err.Error(); strings.HasPrefix(text, "file resize error: ") {
		for _, e := range fullErrnos {
			// matches text: bbolt does not wrap this error.
			if strings.HasSuffix(text, e.Error()) {
				return fmt.Errorf("%w: %w", ErrNoSpace, err)
			}
		}
	}
	return err
}

var fullErrnos = [...]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG}

func isFull(err error) bool {
	for _, e := range fullErrnos {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
