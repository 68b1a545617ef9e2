package bucket

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// s3Object reads an S3 object. Sequential reads share one request.
type s3Object struct {
	ctx    context.Context // stored because ReadAt takes no context
	bucket *s3
	name   string
	size   int64
	etag   string // ensures that all reads see the same version
	since  time.Time

	mu     sync.Mutex // guards the fields below
	stream io.ReadCloser
	at     int64 // offset of the stream's next byte
}

func (o *s3Object) Size() int64 { return o.size }

// ReadAt reads from the open stream if it is at off, and otherwise opens a new one. If the stream
// breaks, ReadAt resumes at the same offset.
func (o *s3Object) ReadAt(b []byte, off int64) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if off < 0 {
		return 0, errors.New("read object: negative offset")
	}
	want := int(min(int64(len(b)), max(0, o.size-off)))
	for n := 0; n < want; {
		if err := o.bucket.retrier.retry(o.ctx, o.since, func() error {
			k, err := o.read(b[n:want], off+int64(n))
			n += k
			if k > 0 {
				return nil
			}
			return err
		}); err != nil {
			return n, o.bucket.translateReadError(o.ctx, "read", o.name, err)
		}
	}
	if want < len(b) {
		return want, io.EOF
	}
	return want, nil
}

// read makes one attempt to fill b from offset off. It returns an error if it reads fewer bytes.
func (o *s3Object) read(b []byte, off int64) (int, error) {
	if err := o.seek(off); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(o.stream, b)
	o.at += int64(n)
	if err != nil {
		o.drop()
	}
	return n, err
}

// seek makes sure that the stream is at the offset.
func (o *s3Object) seek(off int64) error {
	if o.stream != nil && o.at == off {
		return nil
	}
	o.drop()
	var opts minio.GetObjectOptions
	if err := errors.Join(opts.SetRange(off, o.size-1), opts.SetMatchETag(o.etag)); err != nil {
		return err
	}
	core := minio.Core{Client: o.bucket.client()}
	stream, _, _, err := core.GetObject(o.ctx, o.bucket.bucket, o.bucket.prefix+o.name, opts)
	if err != nil {
		return err
	}
	o.stream = stream
	o.at = off
	return nil
}

func (o *s3Object) drop() {
	if o.stream != nil {
		o.stream.Close()
		o.stream = nil
	}
}

// Close ends the request.
func (o *s3Object) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.drop()
	return nil
}
