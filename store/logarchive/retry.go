package logarchive

import (
	"errors"

	"github.com/rowlock/rowlock/internal/base/bucket"
)

// maxAttempts is how often a reader tries when a listed archive has disappeared. This is normal,
// because the archiver merges small archives with later entries and then removes them.
const maxAttempts = 8

// retryIfMissing calls fn until it returns something other than bucket.ErrNotFound, at most
// maxAttempts times.
func retryIfMissing(fn func() error) (err error) {
	for range maxAttempts {
		if err = fn(); !errors.Is(err, bucket.ErrNotFound) {
			return err
		}
	}
	return err
}
