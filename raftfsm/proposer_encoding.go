package raftfsm

import (
	"slices"
	"sync"

	"github.com/rowlock/rowlock/task"
)

// This file pools the buffers in which proposed commands wait for their log entry. Each caller
// encodes its own commands (proposer.enqueue), so the single goroutine that builds the entries
// only has to copy bytes (proposer.encodeEntry). After that copy, the buffer is reused.

const (
	// smallEncoding is the size limit of the pool of small buffers. Larger buffers have a
	// separate pool, so that a single task never occupies a buffer that was sized for many.
	smallEncoding = 64 << 10

	// maxPooledEncoding is the capacity of the largest buffer that is reused.
	maxPooledEncoding = 2 * MaxEntryBytes

	// newTaskOverhead is the approximate encoded size of a new task without its payload. If it
	// is too low, the buffer grows.
	newTaskOverhead = 64
)

// smallEncodings and largeEncodings hold empty buffers with a capacity of up to smallEncoding and
// above it. They store pointers, because putting a slice in a sync.Pool would allocate.
var (
	smallEncodings = sync.Pool{New: newEncoding}
	largeEncodings = sync.Pool{New: newEncoding}
)

func newEncoding() any { return new([]byte) }

// encodeCommands encodes commands into a pooled buffer, which the caller must pass to
// recycleEncoding.
func encodeCommands(commands []task.Command) *[]byte {
	size := estimateEncodedSize(commands)
	buffer := encodingPool(size).Get().(*[]byte)
	*buffer = slices.Grow(*buffer, size)
	for _, c := range commands {
		*buffer = task.AppendCommand(*buffer, c)
	}
	return buffer
}

// recycleEncoding returns a buffer to its pool. It drops an unusually large one, which would
// otherwise hold its memory for as long as it is reused.
func recycleEncoding(buffer *[]byte) {
	size := cap(*buffer)
	if size > maxPooledEncoding {
		return
	}
	*buffer = (*buffer)[:0]
	encodingPool(size).Put(buffer)
}

// encodingPool returns the pool for buffers of the given size.
func encodingPool(size int) *sync.Pool {
	if size <= smallEncoding {
		return &smallEncodings
	}
	return &largeEncodings
}

// estimateEncodedSize estimates the encoded size of the commands. It counts only the tasks of
// Enqueue commands, because the rest is usually small.
func estimateEncodedSize(commands []task.Command) (size int) {
	for _, c := range commands {
		if e, ok := task.Inner(c).(*task.Enqueue); ok {
			for i := range e.Tasks {
				size += newTaskOverhead + len(e.Tasks[i].Payload)
			}
		}
	}
	return size
}
