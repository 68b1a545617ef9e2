package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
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
	// ErrUnreadable means that an object exists but cannot be read. Other objects may still be readable.
	ErrUnreadable = errors.New("it can't be read")
	// ErrMissing means that the directory or bucket does not exist, or has no objects under the prefix.
	ErrMissing = errors.New("no such destination")
)

// Bucket is a set of named objects. It is safe for concurrent use.
type Bucket interface {
	// Put writes the contents of r as an object, replacing any object with the same name, and returns its size in bytes. If Put succeeds,
	// the object is complete and durable. A failed Put never leaves a partial object, and keeps the previous one unless the new one is
	// complete.
	Put(ctx context.Context, name string, r io.Reader) (int64, error)
	// Open opens an object, or fails with ErrNotFound or ErrUnreadable. ctx also applies to all reads of the object.
	Open(ctx context.Context, name string) (Object, error)
	// List returns the objects whose names start with prefix, sorted by name. A directory that does not exist yet has no objects. Entries
	// that cannot be examined, which may be subdirectories, are included with Info.Err set.
	List(ctx context.Context, prefix string) ([]Info, error)
	// Remove removes an object. A missing object is not an error.
	Remove(ctx context.Context, name string) error
	// Present returns ErrMissing if the destination does not exist. An empty directory or bucket exists.
	Present(ctx context.Context) error
	// Probe checks whether objects can be written, as far as possible without writing one. ErrRefused, ErrMissing and ErrAddress mean that
	// an operator must fix the destination. Any other error may be transient.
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

// Open returns the Bucket at an address, without accessing it. The address is a directory path, `file:///dir`, or
// `s3://bucket/prefix?endpoint=host:port&region=…&insecure=true`, in which only the bucket is required.
//
// S3 credentials come from the environment (AWS_ACCESS_KEY_ID and related variables), from ~/.aws/credentials, or from the machine's IAM
// role. AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE and the proxy variables apply.
func Open(ctx context.Context, address string) (Bucket, error) {
	if !strings.Contains(address, "://") {
		if address == "" {
			return nil, fmt.Errorf("%w: it is empty: specify a directory or s3://bucket/prefix", ErrAddress)
		}
		return newDirectory(address)
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAddress, err)
	}
	switch u.Scheme {
	case "file":
		if u.Host != "" || u.Path == "" || u.RawQuery != "" {
			return nil, fmt.Errorf("%w %s: use file:///dir", ErrAddress, address)
		}
		return newDirectory(u.Path)
	case "s3":
		return newS3(ctx, u)
	default:
		return nil, fmt.Errorf("%w %s: %q is neither file nor s3", ErrAddress, address, u.Scheme)
	}
}

// OpenDir returns the Bucket in a directory, without accessing it. Unlike Open, it does not link the S3 client into the program.
func OpenDir(path string) (Bucket, error) {
	if path == "" || strings.Contains(path, "://") {
		return nil, fmt.Errorf("%w: %q is not the path of a directory", ErrAddress, path)
	}
	return newDirectory(path)
}

// objectStore is implemented by *s3. A type assertion to *s3 itself would link the S3 client into programs that never call Open.
type objectStore interface {
	store() string
	discard(ctx context.Context, name string) error
}

// Same reports whether a and b are the same destination. Their addresses are not enough, because String omits the endpoint.
func Same(a, b Bucket) bool {
	x, aIsS3 := a.(objectStore)
	y, bIsS3 := b.(objectStore)
	return a.String() == b.String() && (!aIsS3 || !bIsS3 || x.store() == y.store())
}

// Discard removes an object whose contents are also in another object. Unlike Remove, it also frees the space in a versioned bucket, if the
// credentials and the bucket's retention settings allow that.
func Discard(ctx context.Context, b Bucket, name string) error {
	if s, ok := b.(objectStore); ok {
		return s.discard(ctx, name)
	}
	return b.Remove(ctx, name)
}

// checkName rejects object names that are not valid relative paths, or that would be hidden files in a directory.
func checkName(name string) error {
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
