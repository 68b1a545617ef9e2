package taskfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// maxSpoolBytes limits piped input, so that a producer that never ends cannot fill the disk.
const maxSpoolBytes = 4 << 30

// spool lets a pipe be read more than once. It copies only what its readers ask for, so the copy
// ends at the first invalid line.
type spool struct {
	pipe io.ReadCloser
	copy *os.File
	size int64 // of the copy
	room int64 // the limit of size
	err  error // why the pipe is not read any further; io.EOF at its end
}

// createNameless creates a temporary file without a name, so that it does not outlive the process.
func createNameless() (*os.File, error) {
	file, err := os.CreateTemp("", "rowlock-tasks-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// interruptible returns a reader of source that fails as soon as ctx is done, although a read of
// source itself cannot be interrupted. After Close, its goroutine ends with the next such read.
func interruptible(ctx context.Context, source io.Reader) io.ReadCloser {
	read, write := io.Pipe()
	stop := context.AfterFunc(ctx, func() { write.CloseWithError(ctx.Err()) })
	go func() {
		defer stop()
		_, err := io.Copy(write, source)
		write.CloseWithError(err)
	}()
	return read
}

// fromStart returns a reader of the whole input. It ends the use of earlier readers.
func (s *spool) fromStart() io.Reader {
	return io.MultiReader(io.NewSectionReader(s.copy, 0, s.size), s)
}

// Read reads from the pipe, and adds the bytes to the copy.
func (s *spool) Read(p []byte) (n int, err error) {
	if s.err != nil {
		return 0, s.err
	}
	n, s.err = s.pipe.Read(p)

	if s.size+int64(n) > s.room {
		s.err = fmt.Errorf("piped input is limited to %d GiB: save it to a file, or divide it", maxSpoolBytes>>30)
		return 0, s.err
	}
	if _, err := s.copy.Write(p[:n]); err != nil {
		s.err = fmt.Errorf("copying the input to TMPDIR: %w", err)
		return 0, s.err
	}
	s.size += int64(n)
	return n, s.err
}
