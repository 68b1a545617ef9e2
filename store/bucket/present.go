package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/minio/minio-go/v7"

	"github.com/rowlock/rowlock/store/disk"
)

// Present returns ErrMissing if the directory does not exist.
func (d *directory) Present(context.Context) error {
	info, err := os.Stat(d.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: there is no directory %s", ErrMissing, d.root)
	case err != nil:
		return fmt.Errorf("check the destination: %w", err)
	case !info.IsDir():
		return fmt.Errorf("%w: %s is a file, not a directory", ErrMissing, d.root)
	}
	return nil
}

// Probe creates the directory, and then creates and removes a file in it.
func (d *directory) Probe(context.Context) error {
	if err := disk.MakeDirs(d.root); err != nil {
		return d.unwritable(err)
	}
	f, err := os.CreateTemp(d.root, tempPrefix)
	if err != nil {
		return d.unwritable(err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// unwritable wraps err in ErrRefused if an operator must fix it, as opposed to a possibly transient error such as a full disk.
func (d *directory) unwritable(err error) error {
	for _, lasting := range []error{fs.ErrPermission, syscall.ENOTDIR, syscall.EROFS} {
		if errors.Is(err, lasting) {
			return fmt.Errorf("%w: %s is not writable (%w): give the server's user write permission, or choose another directory", ErrRefused, d.root, err)
		}
	}
	return fmt.Errorf("%s is not writable: %w", d.root, noSpace(err))
}

// Present returns ErrMissing if the bucket does not exist or has no objects under the prefix. In S3, a prefix exists only through its
// objects.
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
