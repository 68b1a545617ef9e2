package taskfile

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxCacheBytes bounds a cache, because the temporary directory may be in memory.
const maxCacheBytes = 256 << 20

// cache holds the first tasks of a file as protobuf, which decodes several times faster than JSON.
// Each task follows its line number and its size, both varints. The cache only saves time: the
// tasks that it cannot hold are parsed again.
type cache struct {
	file    *os.File
	room    int
	tasks   int    // in the file
	partial bool   // whether a task was left out; all later tasks are then left out too
	pending []byte // not yet in the file
	waiting int    // the number of tasks in pending
}

func newCache(room int) *cache {
	file, err := createNameless()
	return &cache{file: file, room: room, partial: err != nil}
}

func (c *cache) add(line int, t *rowlockv1.NewTask) {
	if c.partial {
		return
	}
	b := binary.AppendUvarint(binary.AppendUvarint(c.pending, uint64(line)), uint64(proto.Size(t)))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, t)
	c.partial = err != nil || len(b) > c.room
	if c.partial {
		return
	}
	c.pending = b
	c.waiting++
	if len(b) >= bufferBytes {
		c.flush()
	}
}

func (c *cache) flush() {
	if _, err := c.file.Write(c.pending); err != nil {
		c.partial = true
	} else {
		c.tasks += c.waiting
	}
	c.room -= len(c.pending)
	c.pending = c.pending[:0]
	c.waiting = 0
}

// each calls fn with each task that was flushed.
func (c *cache) each(fn func(line int, t *rowlockv1.NewTask) error) error {
	in := bufio.NewReaderSize(io.NewSectionReader(c.file, 0, maxCacheBytes), bufferBytes)
	for range c.tasks {
		t := &rowlockv1.NewTask{}
		line, err := binary.ReadUvarint(in)
		if err == nil {
			err = protodelim.UnmarshalOptions{MaxSize: maxCacheBytes}.UnmarshalFrom(in, t)
		}
		if err != nil {
			return fmt.Errorf("reading the tasks from a temporary file: %w", err)
		}
		if err := fn(int(line), t); err != nil {
			return err
		}
	}
	return nil
}

// close frees the file. It does nothing for a nil cache.
func (c *cache) close() {
	if c != nil {
		c.file.Close()
	}
}
