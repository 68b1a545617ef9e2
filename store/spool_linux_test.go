package store

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/writeback"
)

// TestImageFreesSpaceAsItIsRead checks that the parts of an image that have been read use no disk space.
func TestImageFreesSpaceAsItIsRead(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	must(t, err)
	const size = 3*releaseStep + 5
	_, err = f.Write(make([]byte, size))
	must(t, err)
	_, err = f.Seek(0, io.SeekStart)
	must(t, err)
	blocks := func() int64 {
		info, err := f.Stat()
		must(t, err)
		return info.Sys().(*syscall.Stat_t).Blocks * 512
	}
	before := blocks()
	i := &Image{file: f, size: size}
	n, err := io.Copy(io.Discard, struct{ io.Reader }{i})
	must(t, err)
	if left := blocks(); n != size || before < size || left >= releaseStep {
		t.Errorf("%d of %d bytes read, %d of %d left", n, size, left, before)
	}
	must(t, i.Close())
}

// TestOnlySmallImagesStayInThePageCache checks that an image is flushed from its first byte unless it will be read within writebackDelay.
func TestOnlySmallImagesStayInThePageCache(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "image"))
	must(t, err)
	defer file.Close()

	throttled := disk.NewPacer(disk.DefaultBackupRate, nil)
	limit := throttled.AtLeast(writebackDelay)
	for _, c := range []struct {
		name    string
		size    int64
		pacer   *disk.Pacer
		flushed bool
	}{
		{"at the limit", limit, throttled, false},
		{"above the limit", limit + 1, throttled, true},
		{"without a pacer", 1 << 40, nil, false},
	} {
		_, flushed := spoolTo(file, c.size, c.pacer).(*writeback.Writer)
		if flushed != c.flushed {
			t.Errorf("%s: got flushed = %t, want %t", c.name, flushed, c.flushed)
		}
	}
}

// TestFlushedImageIsComplete checks that an image has the same contents whether or not it is flushed gradually.
func TestFlushedImageIsComplete(t *testing.T) {
	s := openTest(t, t.TempDir())
	fill(t, s, 3)
	v := viewTest(t, s)
	var want bytes.Buffer
	_, err := v.WriteTo(&want)
	must(t, err)

	// At one byte per second, no image is read within writebackDelay.
	for _, pacer := range []*disk.Pacer{nil, disk.NewPacer(1, nil)} {
		synctest.Test(t, func(t *testing.T) {
			path, err := s.ImageFile(t.Context(), v, pacer)
			must(t, err)
			got, err := os.ReadFile(path)
			must(t, err)
			if !bytes.Equal(got, want.Bytes()) {
				t.Errorf("the image of %d bytes differs from the state of %d", len(got), want.Len())
			}
		})
	}
}
