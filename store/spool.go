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

// Image is a temporary copy of the state file at one commit, for sending to another member or to a backup. Unlike an open View, it does not
// keep the state file from reusing pages while a slow receiver reads.
//
// Image is an io.ReadCloser that can be read only once. It frees the parts that have been read, so data that is still only in the page
// cache is never written to disk.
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
	// writebackDelay is the time for which written data can be expected to stay only in memory. Linux starts writing it to disk after 30 s,
	// all at once.
	writebackDelay = 25 * time.Second
	// spoolSpeed is the multiple of the pacer's rate at which an image is created. The state file cannot reuse free pages during the copy,
	// and copying is cheaper than sending because it compresses nothing.
	spoolSpeed = 8
)

// Image copies the state file at the last commit. The copy needs up to the state file's size in disk space until it is closed. Image
// returns ErrNoSpace if that is not available.
func (s *Store) Image() (*Image, error) {
	v, err := s.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return s.ImageOf(context.Background(), v, nil)
}

// ImageOf is like Image, but copies the state of v, which the caller must still close. p throttles the copy and may be nil. The copy stops
// when ctx is done.
func (s *Store) ImageOf(ctx context.Context, v *View, p *disk.Pacer) (*Image, error) {
	f, err := s.CreateImage()
	if err != nil {
		return nil, err
	}
	// Unlink the file, so that its space is freed even if the process crashes.
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	n, err := copyView(ctx, &spoolWriter{file: f, early: p.AtLeast(writebackDelay)}, v, p)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Image{file: f, size: n, position: v.Position()}, nil
}

// ImageFile is like ImageOf, but writes the copy to a file from CreateImage and returns its path. It removes the file after an error.
func (s *Store) ImageFile(ctx context.Context, v *View, p *disk.Pacer) (path string, err error) {
	f, err := s.CreateImage()
	if err != nil {
		return "", err
	}
	_, err = copyView(ctx, &spoolWriter{file: f, early: p.AtLeast(writebackDelay)}, v, p)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

func copyView(ctx context.Context, to io.Writer, v *View, p *disk.Pacer) (int64, error) {
	n, err := v.WriteTo(disk.PacedTo(ctx, to, p, spoolSpeed))
	if err != nil {
		err = fmt.Errorf("copy state file: %w", disk.NoSpace(err))
	}
	return n, err
}

// spoolWriter writes a file that will be read sequentially. It leaves the first bytes in the page cache, because they will be read before
// the kernel starts writeback. It flushes the rest gradually, to avoid a burst of disk writes.
type spoolWriter struct {
	file  *os.File
	early int64 // number of leading bytes to leave in the page cache
	rest  *writeback.Writer
	n     int64
}

func (s *spoolWriter) Write(b []byte) (n int, err error) {
	switch {
	case s.n < s.early:
		n, err = s.file.Write(b)
	default:
		if s.rest == nil {
			s.rest = writeback.New(s.file, s.n)
		}
		n, err = s.rest.Write(b)
	}
	s.n += int64(n)
	return n, err
}

// Size returns the exact size of the image in bytes.
func (i *Image) Size() int64 { return i.size }

// Position returns the log position of the image.
func (i *Image) Position() Position { return i.position }

// Read implements io.Reader.
func (i *Image) Read(b []byte) (int, error) {
	n, err := i.file.Read(b)
	if i.read += int64(n); i.read-i.released >= releaseStep {
		punchHole(i.file, i.released, i.read)
		i.released = i.read
	}
	return n, err
}

// Close frees the image's disk space.
func (i *Image) Close() error { return i.file.Close() }
