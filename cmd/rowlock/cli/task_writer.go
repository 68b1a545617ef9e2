package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/scratch"
)

// UnfinishedSuffix is appended to the name of a task file until the file is complete.
const UnfinishedSuffix = ".unfinished"

// TaskWriter writes tasks as JSON lines, one page at a time. A file gets its final name only when
// it is complete, so that output which was truncated by a crash or a full disk is not mistaken for
// a complete export.
type TaskWriter struct {
	file  *os.File // nil when writing to stdout
	path  string   // final name of the file
	w     *bufio.Writer
	Count int   // number of tasks written
	Bytes int64 // size of the completely written pages, including those of a resumed export
	Keep  bool  // keep the unfinished file after a failure, so that --cursor can resume it
}

// WriteError wraps an error from the output, to distinguish it from errors in fetching tasks.
type WriteError struct{ err error }

func (e *WriteError) Error() string { return e.err.Error() }
func (e *WriteError) Unwrap() error { return e.err }

// OpenTaskWriter returns a writer for the file at path, or for stdout if path is empty. If written
// is positive, it resumes an unfinished file after that many bytes. Otherwise it truncates any
// unfinished file that a killed process left.
func OpenTaskWriter(stdout io.Writer, path string, written int64) (*TaskWriter, error) {
	l := &TaskWriter{path: path, Bytes: written, Keep: written > 0}
	if path == "" {
		l.w = bufio.NewWriterSize(Exact(stdout), 64<<10)
		return l, nil
	}
	if err := l.preparePath(written > 0); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(path+UnfinishedSuffix, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, Usagef("--to: %s", err)
	}
	if err := l.begin(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return l, nil
}

// preparePath ensures that no file exists under the final name. When an export is resumed and there
// is no unfinished file, an existing file is assumed to be the redirected stdout of the first run,
// and is renamed to become the unfinished file.
func (l *TaskWriter) preparePath(resume bool) error {
	existing, err := os.Lstat(l.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return Usagef("--to: %s", err)
	}
	_, err = os.Lstat(l.path + UnfinishedSuffix)
	if !resume || err == nil || !existing.Mode().IsRegular() {
		return Usagef("--to %s: the file already exists: remove it or choose another name", l.path)
	}
	if err := l.checkSize(l.path, existing); err != nil {
		return err
	}
	if err := os.Rename(l.path, l.path+UnfinishedSuffix); err != nil {
		return Usagef("--to: %s", err)
	}
	return nil
}

// checkSize rejects a file that is too short to be the output of the interrupted export.
func (l *TaskWriter) checkSize(path string, info os.FileInfo) error {
	if info.Size() < l.Bytes {
		return Usagef("--cursor: %s has %d bytes, but the interrupted export wrote %d: pass its file with --to, "+
			"or start again without --cursor",
			path, info.Size(), l.Bytes)
	}
	return nil
}

// begin locks the file and truncates it to the last complete page.
func (l *TaskWriter) begin(file *os.File) error {
	if held, err := scratch.Hold(file); err == nil && !held {
		return Exitf(ExitRefused, "--to %s: another process is writing it", l.path)
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if named, err := os.Lstat(file.Name()); err != nil || !os.SameFile(named, info) { // It was renamed before we locked it.
		return Exitf(ExitRefused, "--to %s: another process has just written it", l.path)
	}
	if err := l.checkSize(file.Name(), info); err != nil {
		return err
	}
	if err := file.Truncate(l.Bytes); err != nil {
		return err
	}
	if _, err := file.Seek(l.Bytes, io.SeekStart); err != nil {
		return err
	}
	l.file = file
	l.w = bufio.NewWriterSize(file, 64<<10)
	return nil
}

func (l *TaskWriter) Write(tasks []*rowlockv1.Task) error {
	counted := &countingWriter{to: l.w}
	for _, t := range tasks {
		if err := render.Line(counted, render.JSON, render.NewRecord(t)); err != nil {
			return &WriteError{err}
		}
	}
	if err := l.w.Flush(); err != nil {
		return &WriteError{err}
	}
	l.Count += len(tasks)
	l.Bytes += counted.n
	return nil
}

// countingWriter counts the bytes written to it.
type countingWriter struct {
	to io.Writer
	n  int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}

// End syncs the file, gives it its final name and closes it. If failed is not nil, the file is
// removed instead, or left under its unfinished name if Keep is set.
func (l *TaskWriter) End(failed error) error {
	if l.file == nil {
		return nil
	}
	unfinished := l.file.Name()
	if failed != nil && !l.Keep {
		return errors.Join(os.Remove(unfinished), l.file.Close())
	}
	err := l.file.Sync()
	if err == nil && failed == nil {
		err = l.finish(unfinished)
	}
	return errors.Join(err, l.file.Close())
}

func (l *TaskWriter) finish(unfinished string) error {
	if _, err := os.Lstat(l.path); err == nil {
		return fmt.Errorf("--to %s: another process created the file during the export: all tasks are in %s", l.path, unfinished)
	}
	if err := os.Rename(unfinished, l.path); err != nil {
		return err
	}
	return disk.Sync(filepath.Dir(l.path))
}
