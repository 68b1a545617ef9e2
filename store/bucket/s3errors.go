package bucket

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// clauseError omits the final period of a store's message, so that more text can follow it.
type clauseError struct{ error }

func (e clauseError) Error() string { return strings.TrimSuffix(e.error.Error(), ".") }

func (e clauseError) Unwrap() error { return e.error }

// responseIn returns the store's response that err contains. Its status is 0 if there is none. S3
// sends the status of a slow request before it knows the outcome, so an error can arrive inside a
// 200. Such an error gets the status of its code.
func responseIn(err error) minio.ErrorResponse {
	r, _ := errors.AsType[minio.ErrorResponse](err)
	if r.Code == "" || r.StatusCode >= http.StatusMultipleChoices {
		return r
	}
	switch r.Code {
	case "InternalError", "ServiceUnavailable", "200 OK": // the last is the S3 library's code for a broken body
		r.StatusCode = http.StatusServiceUnavailable
	case minio.AccessDenied:
		r.StatusCode = http.StatusForbidden
	default:
		r.StatusCode = http.StatusBadRequest
	}
	return r
}

// translateError converts an S3 error into this package's errors, and adds the operation and the
// object's name.
func (s *s3) translateError(action, name string, err error) error {
	what := fmt.Errorf("%s %s/%s: %w", action, s.text, name, clauseError{err})
	r := responseIn(err)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return what
	case r.Code == minio.NoSuchKey:
		return fmt.Errorf("%w: %s/%s", ErrNotFound, s.text, name)
	case r.Code == minio.NoSuchBucket:
		return fmt.Errorf("%w %s: there is no bucket %s: create it first", ErrMissing, s.text, s.bucket)
	case r.StatusCode == http.StatusInsufficientStorage, r.Code == "XMinioStorageFull", r.Code == "QuotaExceeded":
		return fmt.Errorf("%w: %w", ErrNoSpace, what)
	case r.Code == "InvalidObjectState":
		return fmt.Errorf("%w: it is in cold storage: restore it in the bucket first", what)
	case r.StatusCode == http.StatusForbidden, r.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("%w: %w: %s", ErrRefused, what, s.credentials.advice())
	}
	return what
}

// translateReadError is like translateError, but adds ErrUnreadable if only this object is
// affected. Stores report cold storage, a disabled encryption key, a policy and lost data with many
// codes, and a response to HEAD has none. The test is therefore that the store refuses the object
// but still lists the destination.
func (s *s3) translateReadError(ctx context.Context, action, name string, err error) error {
	translated := s.translateError(action, name, err)
	switch status := responseIn(err).StatusCode; {
	case status == http.StatusNotFound, status == http.StatusPreconditionFailed: // removed or replaced
		return translated
	case !isResponse(err), isTransient(err) && status != http.StatusInternalServerError:
		return translated
	}
	if _, err := s.listOne(ctx); err != nil {
		return translated
	}
	return fmt.Errorf("%w: %w", ErrUnreadable, translated)
}
