package bucket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"github.com/rowlock/rowlock/internal/base/bucket"
)

// failingBucket is a Bucket whose Put fails after reading one byte.
type failingBucket struct {
	Bucket
	err error
}

func (d *failingBucket) Put(_ context.Context, _ string, r io.Reader) (int64, error) {
	if _, err := io.CopyN(io.Discard, r, 1); err != nil {
		return 0, err
	}
	return 0, d.err
}

func TestStream(t *testing.T) {
	for name, b := range all(t) {
		want := noise(200_000)
		n, err := bucket.Stream(t.Context(), b, "x/one", func(_ context.Context, w io.Writer) error {
			_, err := w.Write(want)
			return err
		})
		if err != nil || n != int64(len(want)) || !bytes.Equal(readAll(t, b, "x/one"), want) {
			t.Errorf("%s: %d bytes: %v", name, n, err)
		}
		failed := errors.New("the writer failed")
		if _, err := bucket.Stream(t.Context(), b, "x/one", func(_ context.Context, w io.Writer) error {
			_, err := w.Write([]byte("part"))
			return errors.Join(err, failed)
		}); !errors.Is(err, failed) {
			t.Errorf("%s: a writer that fails: %v", name, err)
		}
		if !bytes.Equal(readAll(t, b, "x/one"), want) {
			t.Errorf("%s: the existing object was changed", name)
		}
	}
}

// TestStreamStopsWriterWhenDestinationFails covers both a writer that is blocked and one that keeps writing.
func TestStreamStopsWriterWhenDestinationFails(t *testing.T) {
	broken := errors.New("the destination failed")
	for name, write := range map[string]func(ctx context.Context, w io.Writer) error{
		"waits": func(ctx context.Context, w io.Writer) error {
			if _, err := w.Write([]byte("x")); err != nil {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		},
		"writes on": func(_ context.Context, w io.Writer) error {
			for {
				if _, err := w.Write([]byte("x")); err != nil {
					return err
				}
			}
		},
	} {
		if _, err := bucket.Stream(t.Context(), &failingBucket{err: broken}, "x", write); !errors.Is(err, broken) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
