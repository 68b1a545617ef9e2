package taskfile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// MaxPayloadBytes is the size limit of a task's payload.
const MaxPayloadBytes = 1 << 20

const (
	// batchTasks and batchBytes limit a batch. They are below the API's limits of 10,000 tasks and 4 MiB.
	batchTasks = 5_000
	batchBytes = 3 << 20
	// maxLineBytes is enough for a base64-encoded payload and the other fields.
	maxLineBytes = 2 * MaxPayloadBytes
)

// File is a file of tasks that can be read more than once.
type File struct {
	name         string // as given; path differs for a temporary copy
	path         string
	table        *Table // nil for a JSON file
	temporary    bool
	defaultQueue string
	defaults     *rowlockv1.NewTask // may be nil
}

// Open opens a task file, or stdin for "-". Stdin and pipes are copied to a temporary file, so that the tasks can be validated before they
// are sent. Tasks without a queue go to defaultQueue. The caller must close the File.
func Open(path string, stdin io.Reader, defaultQueue string) (*File, error) {
	f := &File{name: path, path: path, defaultQueue: defaultQueue}
	source := stdin
	if path != "-" {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if info.Mode().IsRegular() {
			return f, nil
		}
		if info.IsDir() {
			return nil, fmt.Errorf("%s is a directory", path)
		}
		pipe, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer pipe.Close()
		source = pipe
	}
	return f, f.spool(source)
}

// Default sets the values for the fields that a task in the file omits.
func (f *File) Default(t *rowlockv1.NewTask) { f.defaults = t }

// spool copies a source that can be read only once to a temporary file.
func (f *File) spool(source io.Reader) error {
	temp, err := os.CreateTemp("", "rowlock-tasks-*.jsonl")
	if err != nil {
		return err
	}
	f.path, f.temporary = temp.Name(), true
	_, err = io.Copy(temp, source)
	if err = errors.Join(err, temp.Close()); err != nil {
		return errors.Join(fmt.Errorf("copying the tasks to a temporary file: %w", err), f.Close())
	}
	return nil
}

// Close removes the temporary file, if there is one.
func (f *File) Close() error {
	if f.temporary {
		return os.Remove(f.path)
	}
	return nil
}

// Batch is the tasks of one request. A file is always divided into the same batches, so that a batch can be sent again with the same
// request ID.
type Batch struct {
	Tasks []*rowlockv1.NewTask
	// Lines has the line number of each task.
	Lines []int
}

// Check validates the whole file. It returns the number of tasks, or the error of the first invalid line.
func (f *File) Check() (tasks int, err error) {
	err = f.lines(func(int, *rowlockv1.NewTask) error {
		tasks++
		return nil
	})
	return tasks, err
}

// Batches calls fn for each batch in order, and stops at the first error.
func (f *File) Batches(fn func(Batch) error) error {
	var b Batch
	bytes := 0
	err := f.lines(func(number int, t *rowlockv1.NewTask) error {
		size := proto.Size(t) + 8 // 8 bytes cover the field's tag and length.
		if len(b.Tasks) == batchTasks || (len(b.Tasks) > 0 && bytes+size > batchBytes) {
			if err := fn(b); err != nil {
				return err
			}
			b, bytes = Batch{}, 0
		}
		b.Tasks, b.Lines = append(b.Tasks, t), append(b.Lines, number)
		bytes += size
		return nil
	})
	if err != nil || len(b.Tasks) == 0 {
		return err
	}
	return fn(b)
}

// LineError is an error in the task that starts on a given line.
type LineError = input.LineError

// lines calls fn with each task and the line on which it starts.
func (f *File) lines(fn func(number int, t *rowlockv1.NewTask) error) error {
	return f.Scan(maxLineBytes, func(number int, text []byte) error {
		t, err := parseOver(text, f.defaults, f.defaultQueue)
		if err != nil {
			return InLine(number, err)
		}
		return fn(number, t)
	})
}

// Scan calls fn with each JSON value of the file.
func (f *File) Scan(longest int, fn func(number int, text []byte) error) error {
	file, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer file.Close()
	if f.table != nil {
		return f.table.scan(file, fn)
	}
	return values(file, longest, fn)
}
