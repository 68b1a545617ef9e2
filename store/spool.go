package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/writeback"
)

// Image is a temporary copy of the state file at one commit, for sending to another member or to a
// backup. Unlike an open View, it does not keep the state file from reusing pages while a slow
// receiver reads.
//
// Image is an io.ReadCloser that can be read only once. It frees the parts that have been read, so
// data that is still only in the page cache is never written to disk.
type Image struct {
	file     *os.File
	size     int64
	position Position
	read     int64 // bytes read
	released int64 // bytes returned to the file system
}

const (
	// releaseStep is the number of bytes of an image to read before freeing them.
	releaseStep = 8 << 20
	// writebackDelay is the time for which written data can be expected to stay only in memory.
	// Linux starts writing it to disk after 30 s, all at once.
	writebackDelay = 25 * time.Second
	// spoolSpeed is the multiple of the pacer's rate at which an image is created. The state file
	// cannot reuse free pages during the copy, and copying is cheaper than sending because it
	// compresses nothing.
	spoolSpeed = 8
)

// ImageOf is like Image, but copies the state of v, which the caller must still close. p throttles
// the copy and may be nil. The copy stops when ctx is done.
func (s *Store) ImageOf(ctx context.Context, v *View, p *disk.Pacer) (*Image, error) {
	f, err := s.CreateImage()
	if err != nil {
		return nil, err
	}
	// Unlink the file, so that its space is freed even if the process crashes.
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	n, err := copyView(ctx, f, v, p)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Image{file: f, size: n, position: v.Position()}, nil
}

// ImageFile is like ImageOf, but writes the copy to a file from CreateImage and returns its path.
// It removes the file after an error.
func (s *Store) ImageFile(ctx context.Context, v *View, p *disk.Pacer) (path string, err error) {
	f, err := s.CreateImage()
	if err != nil {
		return "", err
	}
	_, err = copyView(ctx, f, v, p)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// copyView writes the state of v to an empty file, and returns its size.
func copyView(ctx context.Context, file *os.File, v *View, p *disk.Pacer) (int64, error) {
	to := spoolTo(file, v.Size(), p)
	n, err := v.WriteTo(disk.PacedTo(ctx, to, p, spoolSpeed))
	if err != nil {
		err = fmt.Errorf("copy state file: %w", disk.NoSpace(err))
	}
	return n, err
}

// spoolTo returns the writer for a copy of size bytes.
//
// The copy stays in the page cache if p is unlimited or admits it within writebackDelay, because a
// prompt reader frees it before it reaches the disk. Any other copy is flushed gradually from its
// first byte. Reading begins only when the copy is complete, so a part that stayed in the page
// cache could outlast the delay. The kernel would then write it in one burst, which stalls the
// log's fsyncs.
func spoolTo(file *os.File, size int64, p *disk.Pacer) io.Writer {
	if size <= p.AtLeast(writebackDelay) {
		return file
	}
	return writeback.New(file, 0)
}

// Size returns the exact size of the image in bytes.
func (i *Image) Size() int64 { return i.size }

// Position returns the log position of the image.
func (i *Image) Position() Position { return i.position }

// Read implements io.Reader.
func (i *Image) Read(b []byte) (int, error) {
	n, err := i.file.Read(b)
	i.read += int64(n)
	if i.read-i.released >= releaseStep {
		punchHole(i.file, i.released, i.read)
		i.released = i.read
	}
	return n, err
}

// Close frees the image's disk space.
func (i *Image) Close() error { return i.file.Close() }
