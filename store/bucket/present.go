package bucket

import (
	"context"
	"fmt"

	"github.com/minio/minio-go/v7"
)

// Present returns ErrMissing if the bucket does not exist or has no objects under the prefix. In
// S3, a prefix exists only through its objects.
func (s *s3) Present(ctx context.Context) error {
	any, err := s.hasAny(ctx)
	if err == nil && !any && s.prefix != "" {
		return fmt.Errorf("%w: bucket %s has no object under %s", ErrMissing, s.bucket, s.prefix)
	}
	return err
}

// Probe lists the bucket. Write permission cannot be checked without writing an object.
func (s *s3) Probe(ctx context.Context) error {
	_, err := s.hasAny(ctx)
	return err
}

// hasAny reports whether there is an object under the prefix.
func (s *s3) hasAny(ctx context.Context) (bool, error) {
	if err := s.confirmRegion(ctx); err != nil {
		return false, err
	}
	found, err := s.listOne(ctx)
	if err != nil {
		return false, s.translateError("list", "", err)
	}
	return found, nil
}

// listOne is like hasAny, but returns the S3 library's error.
func (s *s3) listOne(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // stop listing after the first object
	first, any := <-s.client().ListObjects(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix, Recursive: true, MaxKeys: 1})
	switch {
	case any && first.Err != nil:
		return false, first.Err
	case any:
		return true, nil
	}
	return false, ctx.Err()
}
