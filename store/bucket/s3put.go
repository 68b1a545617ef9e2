package bucket

import (
	"bytes"
	"context"
	"crypto/md5" // S3 uses MD5 to detect corruption in transit
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/rowlock/rowlock/internal/base/bucket"
)

const (
	// partSize is the size in bytes of an upload part, which is held in memory. S3 allows 10,000
	// parts, so archives are limited to 312 GiB.
	partSize = 32 << 20
	maxParts = 10_000
	// abortTimeout limits the time spent removing the parts of a failed upload.
	abortTimeout = 30 * time.Second
	// uploadKey is the metadata key for a random ID that identifies the upload that created an
	// object.
	uploadKey = "Rowlock-Upload"
)

// Put sends an object smaller than one part in a single request. A larger object uses a multipart
// upload, and becomes visible only with the last request. Requests are retried during an outage. If
// the upload fails, Put removes its parts. Parts left by a killed process are not listed as
// objects, and are removed by the store's lifecycle rule for incomplete uploads.
//
// Put does not use the S3 library's streaming upload, which treats io.ErrUnexpectedEOF as the end
// of the stream, gives up on a part after about three seconds, and rejects streams to Google's
// endpoint.
func (s *s3) Put(ctx context.Context, name string, r io.Reader) (int64, error) {
	if err := bucket.CheckName(name); err != nil {
		return 0, err
	}
	if err := s.confirmRegion(ctx); err != nil {
		return 0, err
	}

	u := upload{
		s3:    s,
		core:  minio.Core{Client: s.client()},
		key:   s.prefix + name,
		from:  bucket.ContextReader(ctx, r),
		since: time.Now(),
	}
	if err := u.send(ctx); err != nil {
		err = s.translateError("write", name, err)
		if u.leftover != nil {
			err = fmt.Errorf("%w; its uploaded parts remain, because AbortMultipartUpload failed: %s",
				err, u.leftover.Error())
		}
		return 0, err
	}
	return u.size, nil
}

// upload holds the state of one Put.
type upload struct {
	*s3
	core  minio.Core // the library's low-level API, which has a method for each request
	key   string
	from  io.Reader
	since time.Time // when the upload began

	body  bytes.Buffer         // the part that is being sent, kept for retries
	parts []minio.CompletePart // the parts that the store has accepted
	size  int64                // bytes read so far

	leftover error // why the parts of a failed upload could not be removed
}

// readPart reads the next part into u.body. It reports whether the part is short, and therefore the
// last.
func (u *upload) readPart() (last bool, err error) {
	u.body.Reset()
	n, err := io.Copy(&u.body, io.LimitReader(u.from, u.part))
	u.size += n
	return n < u.part, err
}

// send uploads the object. The size is not known in advance, so send reads the first part and then
// chooses between a single request and a multipart upload.
func (u *upload) send(ctx context.Context) error {
	last, err := u.readPart()
	if err != nil {
		return err
	}
	if last {
		return u.sendWhole(ctx)
	}
	return u.sendMultipart(ctx)
}

// sendWhole sends u.body as the whole object.
func (u *upload) sendWhole(ctx context.Context) error {
	return u.retry(ctx, func() error {
		body := bytes.NewReader(u.body.Bytes())
		info, err := u.core.PutObject(
			ctx, u.bucket, u.key, body, u.size, u.digest(), "" /* sha256Hex */, putOptions())
		u.versioned.Store(info.VersionID != "")
		return err
	})
}

// sendMultipart sends the object in parts, of which u.body holds the first.
func (u *upload) sendMultipart(ctx context.Context) error {
	// Tag the object, so that complete can tell whether the upload succeeded if a response is lost.
	tag := rand.Text()
	options := putOptions()
	options.UserMetadata = map[string]string{uploadKey: tag}

	var uploadID string
	err := u.retry(ctx, func() (err error) {
		uploadID, err = u.core.NewMultipartUpload(ctx, u.bucket, u.key, options)
		return err
	})
	if err != nil {
		return err
	}

	err = u.sendParts(ctx, uploadID)
	if err == nil {
		err = u.complete(ctx, uploadID, tag)
	}
	if err != nil {
		u.abort(ctx, uploadID)
	}
	return err
}

// sendParts sends the part in u.body and all following parts.
func (u *upload) sendParts(ctx context.Context, uploadID string) (err error) {
	last := false
	for u.body.Len() > 0 { // the last read is empty if the size is a multiple of the part size
		if err := u.sendPart(ctx, uploadID); err != nil {
			return err
		}
		if last {
			break
		}
		last, err = u.readPart()
		if err != nil {
			return err
		}
	}
	return nil
}

// sendPart sends u.body as the next part.
func (u *upload) sendPart(ctx context.Context, uploadID string) error {
	number := len(u.parts) + 1
	if number > maxParts {
		return fmt.Errorf("an object has at most %d parts of %d MiB", maxParts, u.part>>20)
	}

	return u.retry(ctx, func() error {
		body := bytes.NewReader(u.body.Bytes())
		options := minio.PutObjectPartOptions{Md5Base64: u.digest()}
		part, err := u.core.PutObjectPart(
			ctx, u.bucket, u.key, uploadID, number, body, body.Size(), options)
		if err != nil {
			return err
		}
		u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
		return nil
	})
}

// complete assembles the parts into the object. If the store no longer knows the upload, an earlier
// request may have completed it without the response arriving. The upload succeeded if the object's
// metadata has tag, the random ID that sendMultipart gave to this upload.
func (u *upload) complete(ctx context.Context, uploadID, tag string) error {
	return u.retry(ctx, func() error {
		_, err := u.core.CompleteMultipartUpload(
			ctx, u.bucket, u.key, uploadID, u.parts, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
			return err
		}

		object, statErr := u.client().StatObject(ctx, u.bucket, u.key, minio.StatObjectOptions{})
		switch {
		case statErr == nil && object.UserMetadata[uploadKey] == tag:
			return nil
		case statErr != nil && isTransient(statErr):
			return statErr // the outcome is still unknown, so retry
		}
		return err
	})
}

// abort removes the uploaded parts, even if ctx is done.
func (u *upload) abort(ctx context.Context, uploadID string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()

	err := u.core.AbortMultipartUpload(ctx, u.bucket, u.key, uploadID)
	if minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
		u.leftover = err
	}
}

func (u *upload) retry(ctx context.Context, request func() error) error {
	return u.retrier.retry(ctx, u.since, request)
}

// digest returns the value of the Content-MD5 header for u.body.
func (u *upload) digest() string {
	sum := md5.Sum(u.body.Bytes())
	return base64.StdEncoding.EncodeToString(sum[:])
}

func putOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{ContentType: "application/octet-stream"}
}
