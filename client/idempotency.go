package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxRequestID is the maximum length of a request ID, in bytes.
const maxRequestID = 64

type requestIDKey struct{}

// WithRequestID attaches an idempotency key of up to 64 bytes to the call that uses the context.
// For 24 h, the servers apply a request with that ID once and replay its response for retries.
// After ErrUnknownOutcome, repeat the call with the same ID, even after a restart. It works for
// every method that changes state, except those that address a worker by name, which are already
// safe to repeat.
//
// IDs are scoped to the name of the client's token: they survive its rotation, and do not collide
// with the IDs of other names.
//
// Use the context for one call only. Once a call has succeeded, even in part, a different call with
// the context returns ErrConflict. The labels and trace contexts of tasks are not compared. Neither
// are calls with separate contexts: if they share an ID, the later call gets the response of the
// earlier one.
func WithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestIDKey{}, &namedCall{id: id, turn: make(chan struct{}, 1), applied: map[*pool]callDigest{}})
}

// givenID returns the caller's request ID, or an empty string.
func givenID(ctx context.Context) string {
	if n, ok := ctx.Value(requestIDKey{}).(*namedCall); ok {
		return n.id
	}
	return ""
}

// namedCall is a context's request ID and the call that has used it.
type namedCall struct {
	id      string
	turn    chan struct{}        // held during a call; guards applied
	applied map[*pool]callDigest // by client, because the servers or tokens of two clients may differ
}

type callDigest [sha256.Size]byte

// digestOf identifies a request, ignoring labels, trace contexts and leases, which may change on a
// retry. It clears those fields.
func digestOf(req proto.Message) callDigest {
	var tasks []*rowlockv1.NewTask
	switch r := req.(type) {
	case interface{ GetTasks() []*rowlockv1.NewTask }:
		tasks = r.GetTasks()
	case *rowlockv1.SignalTaskRequest:
		tasks = append(tasks, r.GetStart())
	case *rowlockv1.CreateBatchRequest:
		r.AddedBy = nil
	}
	for _, t := range tasks {
		if t != nil {
			t.Labels = nil
			t.TraceContext = ""
			t.AddedBy = nil
		}
	}
	data, _ := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte(proto.MessageName(req)), req) // sending reports the error
	return sha256.Sum256(data)
}

// callNamed makes a call with the context's request ID, unless a different call has used the ID.
// The servers would replay the response of that call, so this one would seem to succeed.
func (p *pool) callNamed(ctx context.Context, digest callDigest, call func() (applied bool, err error)) error {
	n := ctx.Value(requestIDKey{}).(*namedCall)
	select {
	case n.turn <- struct{}{}:
		defer func() { <-n.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if first, used := n.applied[p]; used && first != digest {
		return &Error{Code: codes.AlreadyExists, Reason: "request_id_used", Message: fmt.Sprintf(
			"the context's request ID %q was used for a different call: give each call its own WithRequestID", n.id)}
	}
	applied, err := call()
	if applied {
		n.applied[p] = digest
	}
	return err
}

// namedConn applies callNamed to the requests that carry their context's request ID.
type namedConn struct {
	grpc.ClientConnInterface
	pool *pool
}

// Invoke implements grpc.ClientConnInterface.
func (c namedConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	req, named := args.(interface {
		proto.Message
		GetRequestId() string
	})
	preview, ok := args.(interface{ GetDryRun() bool })
	if id := givenID(ctx); id == "" || !named || req.GetRequestId() != id || (ok && preview.GetDryRun()) {
		return c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	return c.pool.callNamed(ctx, digestOf(proto.Clone(req)), func() (bool, error) {
		err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
		if r, ok := reply.(interface {
			GetResults() []*rowlockv1.TaskResult
		}); ok {
			return slices.ContainsFunc(r.GetResults(), func(t *rowlockv1.TaskResult) bool { return t.GetError() == nil }), err
		}
		return err == nil, err
	})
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
	reads        bool // the call changes nothing
	named        bool // the call has a request ID or sequence number, so it is applied at most once
	maybeApplied bool // an attempt may have been applied
	// triedAt is the endpoint of all attempts that may have been applied, or nil if they went to
	// several.
	triedAt *endpoint
}

// record records the result of an attempt. sent reports whether the request may have been sent.
func (f *outcomeTracker) record(ep *endpoint, sent bool, e *Error) {
	switch {
	case f.reads || e == nil:
	case e.proxy:
		if e.Reason == reasonTooLarge && f.triedAt == ep {
			f.maybeApplied = false // the earlier attempts were just as large
		}
	case f.named && e.isFinal():
		f.maybeApplied = false // the server would have replayed an earlier attempt's response
	case sent && !e.refused():
		if !f.maybeApplied {
			f.triedAt = ep
		} else if f.triedAt != ep {
			f.triedAt = nil
		}
		f.maybeApplied = true
	}
}

// wrap returns the caller's error for a call that ends with err. It adds ErrUnknownOutcome if an
// attempt may have been applied.
func (f *outcomeTracker) wrap(err error) error {
	if f.maybeApplied {
		return unknown(err)
	}
	return err
}

// reads reports whether calls of a method change nothing.
func reads(method string) bool {
	verb := method[strings.LastIndexByte(method, '/')+1:]
	for _, v := range []string{"Get", "List", "Search", "Count", "Explain", "Wait", "Poll", "Watch", "Read", "Describe", "Check", "Judge"} {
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
		return e.Reason == reasonNotLeader || e.Reason == reasonStopping || e.Reason == reasonLevel || e.Reason == reasonSecondCluster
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
