package taskfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file reads a task file twice, so that an invalid line is found before any task is sent.
// Check validates every task and caches the tasks (cache.go). Batches then divides them into
// requests, and parses again only those that the cache does not hold.

// MaxPayloadBytes is the size limit of a task's payload.
const MaxPayloadBytes = 1 << 20

const (
	// maxBatchTasks and maxBatchBytes limit a batch. They are below the API's limits of 10,000
	// tasks and 4 MiB.
	maxBatchTasks = 5_000
	maxBatchBytes = 3 << 20

	// maxLineBytes is enough for a base64-encoded payload and the other fields.
	maxLineBytes = 2 * MaxPayloadBytes
	bufferBytes  = 64 << 10
)

// File is a file of tasks that can be read more than once.
type File struct {
	name         string   // the path that the user gave
	file         *os.File // nil for stdin
	spool        *spool   // nil for a regular file
	table        *Table   // nil for a JSON file
	defaultQueue string
	defaults     *rowlockv1.NewTask // may be nil
	cache        *cache             // the tasks that Check has parsed; nil until Check succeeds
	summaries    []Summary          // one for each batch; set by Check
}

// Open opens a task file, or stdin for "-". Stdin and pipes are copied while they are first read
// (spool.go), until ctx is done. Tasks without a queue go to defaultQueue. The caller must close
// the File.
func Open(ctx context.Context, path string, stdin io.Reader, defaultQueue string) (*File, error) {
	f := &File{name: path, defaultQueue: defaultQueue}

	pipe := stdin
	if path != "-" {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			return nil, fmt.Errorf("%s is a directory", path)
		}
		if f.file, err = os.Open(path); err != nil {
			return nil, err
		}
		if info.Mode().IsRegular() {
			return f, nil
		}
		pipe = f.file
	}

	temp, err := createNameless()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	f.spool = &spool{pipe: interruptible(ctx, pipe), copy: temp, room: maxSpoolBytes}
	return f, nil
}

// Default sets the values for the fields that a task in the file omits.
func (f *File) Default(defaults *rowlockv1.NewTask) { f.defaults = defaults }

// fromStart returns a reader of the whole file.
func (f *File) fromStart() io.Reader {
	if f.spool != nil {
		return f.spool.fromStart()
	}
	return io.NewSectionReader(f.file, 0, math.MaxInt64)
}

// Close closes the file, and frees the temporary files.
func (f *File) Close() (err error) {
	f.cache.close()
	if f.spool != nil {
		err = errors.Join(f.spool.pipe.Close(), f.spool.copy.Close())
	}
	if f.file != nil {
		err = errors.Join(err, f.file.Close())
	}
	return err
}

// Batch is the tasks of one request. A file is always divided into the same batches, so that a
// batch can be sent again with the same request ID.
type Batch struct {
	Tasks []*rowlockv1.NewTask
	// Lines has the line number of each task.
	Lines []int
}

// batchSize is the size of the current batch.
type batchSize struct{ tasks, bytes int }

// add counts a task, and reports whether it is the first of a batch. If the task does not fit into
// the current batch, the count restarts for a new one.
func (s *batchSize) add(newTask *rowlockv1.NewTask) bool {
	size := proto.Size(newTask) + 8 // for the field's tag and length
	if s.tasks == maxBatchTasks || s.bytes+size > maxBatchBytes {
		*s = batchSize{}
	}
	s.tasks++
	s.bytes += size
	return s.tasks == 1
}

// Check validates the whole file. It returns the number of tasks, or the error of the first invalid
// line. It caches the tasks, so that Batches does not parse them again.
func (f *File) Check() (tasks int, err error) { return f.checkWithCache(newCache(maxCacheBytes)) }

// checkWithCache is Check with a given cache, which it closes if the file is invalid.
func (f *File) checkWithCache(cache *cache) (tasks int, err error) {
	parser := newParser(f.defaults, f.defaultQueue)
	parsed := &rowlockv1.NewTask{} // reused for every line
	batches := newSummarizer()
	parser.onRead = batches.read

	err = f.Scan(maxLineBytes, func(number int, text []byte) error {
		if err := parser.parse(text, parsed); err != nil {
			return InLine(number, err)
		}
		// A server rejects a whole request for one invalid task, which would stop the load part-way.
		if err := message.NewTask(&task.NewTask{}, parsed); err != nil {
			return InLine(number, err)
		}

		tasks++
		cache.add(number, parsed)
		batches.add(number, parsed)
		return nil
	})
	if err != nil {
		cache.close()
		return tasks, err
	}

	cache.flush()
	f.cache.close()
	f.cache = cache
	f.summaries = batches.summaries
	return tasks, nil
}

// Batches calls fn for each batch in order, and stops at the first error.
func (f *File) Batches(fn func(Batch) error) error {
	var batch Batch
	var size batchSize
	err := f.eachTask(func(number int, newTask *rowlockv1.NewTask) error {
		startsBatch := size.add(newTask)
		if startsBatch && len(batch.Tasks) > 0 {
			if err := fn(batch); err != nil {
				return err
			}
			batch = Batch{}
		}
		batch.Tasks = append(batch.Tasks, newTask)
		batch.Lines = append(batch.Lines, number)
		return nil
	})
	if err != nil || len(batch.Tasks) == 0 {
		return err
	}
	return fn(batch)
}

// eachTask calls fn with each task and the line on which it starts. It takes the tasks from the
// cache as far as that reaches, and parses the rest of the file.
func (f *File) eachTask(fn func(number int, newTask *rowlockv1.NewTask) error) error {
	parser := newParser(f.defaults, f.defaultQueue)
	skip := 0 // the tasks at the start of the file that the cache has supplied
	if cached := f.cache; cached != nil {
		if err := cached.each(fn); err != nil {
			return err
		}
		if !cached.partial {
			return nil
		}
		skip = cached.tasks
	}

	return f.Scan(maxLineBytes, func(number int, text []byte) error {
		if skip > 0 {
			skip--
			return nil
		}

		newTask := &rowlockv1.NewTask{}
		if err := parser.parse(text, newTask); err != nil {
			return InLine(number, err)
		}
		return fn(number, newTask)
	})
}

// Scan calls fn with the text of each JSON value in the file, and the number of the line on which
// the value starts. longest is the size limit of a value in a JSON file, in bytes.
func (f *File) Scan(longest int, fn func(number int, text []byte) error) error {
	if f.table != nil {
		return f.table.scan(f.fromStart(), fn)
	}
	return values(f.fromStart(), longest, fn)
}
