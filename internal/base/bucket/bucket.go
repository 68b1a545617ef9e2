// Package bucket defines a destination for archives, and implements it in a directory. An object is
// either complete or absent, and is durable once Put returns. Package store/bucket adds S3. A
// server imports only this package, so that embedding it links no S3 client.
package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"
)

var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("no such object")
	// ErrNoSpace means that the destination is full. Nothing was changed.
	ErrNoSpace = errors.New("no space left at the destination")
	// ErrAddress means that a destination's address is invalid. The error message gives the reason.
	ErrAddress = errors.New("bad destination")
	// ErrRefused means that the destination rejected the credentials or denied the operation.
	ErrRefused = errors.New("the destination denied the request")
	// ErrUnreadable means that an object exists but cannot be read. Other objects may still be
	// readable.
	ErrUnreadable = errors.New("it can't be read")
	// ErrMissing means that the directory or bucket does not exist, or has no objects under the
	// prefix.
	ErrMissing = errors.New("no such destination")
)

// Bucket is a set of named objects. It is safe for concurrent use.
type Bucket interface {
	// Put writes the contents of r as an object, replacing any object with the same name, and
	// returns its size in bytes. If Put succeeds, the object is complete and durable. A failed Put
	// never leaves a partial object, and keeps the previous one unless the new one is complete.
	Put(ctx context.Context, name string, r io.Reader) (int64, error)
	// Open opens an object, or fails with ErrNotFound or ErrUnreadable. ctx also applies to all
	// reads of the object.
	Open(ctx context.Context, name string) (Object, error)
	// List returns the objects whose names start with prefix, sorted by name. A directory that does
	// not exist yet has no objects. Entries that cannot be examined, which may be subdirectories,
	// are included with Info.Err set.
	List(ctx context.Context, prefix string) ([]Info, error)
	// Remove removes an object. A missing object is not an error.
	Remove(ctx context.Context, name string) error
	// Present returns ErrMissing if the destination does not exist. An empty directory or bucket
	// exists.
	Present(ctx context.Context) error
	// Probe checks whether objects can be written, as far as possible without writing one.
	// ErrRefused, ErrMissing and ErrAddress mean that an operator must fix the destination. Any
	// other error may be transient.
	Probe(ctx context.Context) error
	// String returns the address, without credentials.
	String() string
}

// Object is an object that is open for reading.
type Object interface {
	io.ReaderAt
	io.Closer
	Size() int64 // in bytes
}

// Info describes an object.
type Info struct {
	Name     string
	Size     int64 // in bytes
	Modified time.Time
	Err      error // ErrUnreadable if the object could not be examined
}

// objectStore is a Bucket in S3.
type objectStore interface {
	Store() string
	Discard(ctx context.Context, name string) error
}

// Same reports whether a and b are the same destination. Their addresses are not enough, because
// String omits the endpoint.
func Same(a, b Bucket) bool {
	x, aIsS3 := a.(objectStore)
	y, bIsS3 := b.(objectStore)
	return a.String() == b.String() && (!aIsS3 || !bIsS3 || x.Store() == y.Store())
}

// Discard removes an object whose contents are also in another object. Unlike Remove, it also frees
// the space in a versioned bucket, if the credentials and the bucket's retention settings allow
// that.
func Discard(ctx context.Context, b Bucket, name string) error {
	if s, ok := b.(objectStore); ok {
		return s.Discard(ctx, name)
	}
	return b.Remove(ctx, name)
}

// CheckName rejects object names that are not valid relative paths, or that would be hidden files
// in a directory.
func CheckName(name string) error {
	if !fs.ValidPath(name) || name == "." {
		return fmt.Errorf("%w: %q is not a valid object name", ErrAddress, name)
	}
	for _, part := range strings.Split(name, "/") {
		if strings.HasPrefix(part, ".") {
			return fmt.Errorf("%w: a part of the name %q begins with a dot", ErrAddress, name)
		}
	}
	return nil
}
