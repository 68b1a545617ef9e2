package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
)

// maxRequestID is the maximum length of a request ID, in bytes.
const maxRequestID = 64

type requestIDKey struct{}

// WithRequestID attaches an idempotency key of up to 64 bytes to the call that uses the context. For 24 h, the servers apply a request with
// that ID once and replay its response for retries. After ErrUnknownOutcome, repeat the call with the same ID, even after a restart. It
// works for every method that changes state, except those that address a worker by name, which are already safe to repeat.
//
// IDs are scoped to the name of the client's token: they survive its rotation, and do not collide with the IDs of other names.
//
// Use the context for one call only. A different call with the same context is not applied.
func WithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestIDKey{}, id)
}

// givenID returns the caller's request ID, or an empty string.
func givenID(ctx context.Context) string {
	id, _ := ctx.Value(requestIDKey{}).(string)
	return id
}

// requestID returns the caller's request ID or a random one, so that the request can be retried.
func requestID(ctx context.Context) string { return requestPart(ctx, 0) }

// requestPart returns the ID for one of a call's several requests.
func requestPart(ctx context.Context, part int) string {
	id := givenID(ctx)
	switch {
	case id == "":
		return rand.Text()
	case part == 0:
		return id
	}
	return derivedID(id, "/"+strconv.Itoa(part))
}

// derivedID returns the ID for a part of a request.
func derivedID(id, part string) string {
	if id == "" || len(id) > maxRequestID { // the server rejects an ID that is too long
		return id
	}
	if len(id)+len(part) > maxRequestID {
		sum := sha256.Sum256([]byte(id))
		id = hex.EncodeToString(sum[:16])
	}
	return id + part
}

// outcomeTracker tracks whether any attempt of a call may have been applied.
type outcomeTracker struct {
	reads bool // the call changes nothing
	named bool // the call has a request ID or sequence number, so it is applied at most once
	tried bool // an attempt may have been applied
	// triedAt is the endpoint of all attempts that may have been applied, or nil if they went to several.
	triedAt *endpoint
}

// record records the result of an attempt. sent reports whether the request may have been sent.
func (f *outcomeTracker) record(ep *endpoint, sent bool, e *Error) {
	switch {
	case f.reads || e == nil:
	case e.proxy:
		if e.Reason == reasonTooLarge && f.triedAt == ep {
			f.tried = false // the earlier attempts were just as large
		}
	case f.named && e.isFinal():
		f.tried = false // the server would have replayed an earlier attempt's response
	case sent && !e.refused():
		if !f.tried {
			f.triedAt = ep
		} else if f.triedAt != ep {
			f.triedAt = nil
		}
		f.tried = true
	}
}

// wrap returns the caller's error for a call that ends with err. It adds ErrUnknownOutcome if an attempt may have been applied.
func (f *outcomeTracker) wrap(err error) error {
	if f.tried {
		return unknown(err)
	}
	return err
}

// reads reports whether calls of a method change nothing.
func reads(method string) bool {
	verb := method[strings.LastIndexByte(method, '/')+1:]
	for _, v := range []string{"Get", "List", "Search", "Count", "Explain", "Wait", "Watch", "Read", "Describe", "Check", "Judge"} {
		if strings.HasPrefix(verb, v) {
			return true
		}
	}
	return false
}

// refused reports whether the error proves that this attempt was not applied.
func (e *Error) refused() bool {
	if e.proxy {
		return true
	}
	switch e.Code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied, codes.Unauthenticated,
		codes.FailedPrecondition, codes.ResourceExhausted, codes.OutOfRange, codes.Unimplemented:
		return true
	case codes.Unavailable:
		return e.Reason == reasonNotLeader || e.Reason == reasonStopping || e.Reason == reasonLevel
	}
	return false
}

// isFinal reports whether the error is the call's final result, which every retry would get too.
func (e *Error) isFinal() bool {
	switch e.Code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.OutOfRange:
		return true
	case codes.FailedPrecondition:
		return e.Reason != reasonRestored && e.Reason != reasonUnknownProducer && e.Reason != reasonSequenceForgotten
	}
	return false
}
