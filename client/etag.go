package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rowlock/rowlock/internal/base/protocol"
)

// NoETag is the ETag of a missing schedule or quota, and of a queue without settings. With
// [IfMatch], it lets a call create an object but not replace one.
const NoETag = protocol.NoETag

type etagKey struct{}

// IfMatch returns a context that makes a write conditional. The write fails with [ErrChanged] unless
// its object still has the given ETag, or the write would change nothing. With an empty etag, as from a
// form that lacks it, the write fails with [ErrInvalid].
//
// It applies to Put, PutWorkflow, PutBatch, Update and Delete of [Schedules], and to Set and Delete
// of [Queues] and [Quotas].
func IfMatch(ctx context.Context, etag string) context.Context {
	return context.WithValue(ctx, etagKey{}, etag)
}

// etagOf returns the condition that IfMatch has set, or "" if there is none.
func etagOf(ctx context.Context) (string, error) {
	etag, isSet := ctx.Value(etagKey{}).(string)
	if isSet && etag == "" {
		return "", refuse("the ETag for IfMatch is empty: pass the one that a Get has returned, or NoETag")
	}
	return etag, nil
}

const (
	maxChangedAttempts = 50
	// changedPause is the longest pause after the first attempt. Each attempt adds as much.
	changedPause = 5 * time.Millisecond
)

// RetryChanged calls edit again while it fails with [ErrChanged], up to 50 times. edit must read an
// object, and write it with [IfMatch]. A random pause between the calls lets competing writers take
// turns.
func RetryChanged(ctx context.Context, edit func() error) error {
	for attempt := 1; ; attempt++ {
		err := edit()
		if !errors.Is(err, ErrChanged) || attempt == maxChangedAttempts {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(rand.N(time.Duration(attempt) * changedPause)):
		}
	}
}
