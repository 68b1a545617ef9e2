package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/rowlock/rowlock/store/writeback"
)

// ErrNoSpace means that the disk has no space for the unpacked archive.
var ErrNoSpace = errors.New("no space left")

// Unpack writes the decrypted and decompressed body to a new file at path. It stops when ctx is
// done. If progress is not nil, it is called with the number of bytes written so far. After an
// error, the file is removed.
//
// Unpack returns ErrNoSpace if the disk is full, and the errors of Body if the archive is unusable.
// Any other error is an I/O error.
func (r *Reader) Unpack(ctx context.Context, path string, progress func(done, total int64)) error {
	return r.UnpackThrough(ctx, path, progress, func(body io.Reader) io.Reader { return body })
}

// UnpackThrough is like Unpack, but reads the body from the reader that through returns, so the
// caller can throttle it. The file is flushed to disk incrementally.
func (r *Reader) UnpackThrough(ctx context.Context, path string, progress func(done, total int64), through func(io.Reader) io.Reader) error {
	body, err := r.Body()
	if err != nil {
		return err
	}
	defer body.Close()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("unpack archive: %w", err)
	}
	total := r.manifest.Body.PlainSize
	_, err = io.Copy(&progressWriter{to: writeback.New(f, 0), ctx: ctx, progress: progress, total: total}, through(body))
	if err = errors.Join(err, f.Close()); err == nil {
		return nil
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG) {
		err = fmt.Errorf("%w: the archive's %d bytes do not fit in %s: choose another directory with --temp-dir, or free disk space",
			ErrNoSpace, total, filepath.Dir(path))
	}
	return errors.Join(err, os.Remove(path))
}

// progressWriter is a writer that reports its progress and fails once its context is done.
type progressWriter struct {
	to          io.Writer
	ctx         context.Context // stored because Write takes no context
	progress    func(done, total int64)
	done, total int64
}

func (u *progressWriter) Write(b []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := u.to.Write(b)
	u.done += int64(n)
	if u.progress != nil {
		u.progress(u.done, u.total)
	}
	return n, err
}
