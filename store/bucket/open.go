// Package bucket opens a destination for archives: a directory or an S3-compatible bucket.
// Importing it links the S3 client. The names that do not depend on S3 are defined and documented
// in internal/base/bucket.
//
// This package is not for applications; see docs/reference/go-packages.md.
package bucket

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/rowlock/rowlock/internal/base/bucket"
)

type (
	// Bucket is a set of named objects. It is safe for concurrent use.
	Bucket = bucket.Bucket
	// Object is an object that is open for reading.
	Object = bucket.Object
	// Info describes an object.
	Info = bucket.Info
)

// The errors of a destination.
var (
	ErrNotFound   = bucket.ErrNotFound
	ErrNoSpace    = bucket.ErrNoSpace
	ErrAddress    = bucket.ErrAddress
	ErrRefused    = bucket.ErrRefused
	ErrUnreadable = bucket.ErrUnreadable
	ErrMissing    = bucket.ErrMissing
)

// Open returns the Bucket at an address, without accessing it. The address is a directory path,
// `file:///dir`, or `s3://bucket/prefix?endpoint=host:port&region=…&insecure=true`, in which only
// the bucket is required.
//
// S3 credentials come from the environment (AWS_ACCESS_KEY_ID and related variables), from
// ~/.aws/credentials, or from the machine's IAM role. AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE
// and the proxy variables apply.
func Open(ctx context.Context, address string) (Bucket, error) {
	if !strings.Contains(address, "://") {
		return openPath(address)
	}

	parsed, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAddress, err)
	}
	switch parsed.Scheme {
	case "file":
		if parsed.Host != "" || parsed.Path == "" || parsed.RawQuery != "" {
			return nil, fmt.Errorf("%w %s: use file:///dir", ErrAddress, address)
		}
		return bucket.OpenDir(parsed.Path)
	case "s3":
		return newS3(ctx, parsed)
	default:
		return nil, fmt.Errorf("%w %s: %q is neither file nor s3", ErrAddress, address, parsed.Scheme)
	}
}

// openPath opens the directory at an address that is not a URL. It rejects what looks like a
// mistyped URL, such as s3:/bucket, which would otherwise put the archives in a local directory.
func openPath(path string) (Bucket, error) {
	if path == "" {
		return nil, fmt.Errorf("%w: it is empty: specify a directory or s3://bucket/prefix", ErrAddress)
	}
	scheme, _, hasColon := strings.Cut(path, ":")
	if hasColon && (scheme == "s3" || scheme == "file") {
		return nil, fmt.Errorf("%w: a URL starts with %s://, and a directory of this name with ./",
			ErrAddress, scheme)
	}
	return bucket.OpenDir(path)
}
