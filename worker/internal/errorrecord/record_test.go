package errorrecord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
)

var (
	errDeclined = errors.New("declined")
	errExpired  = errors.New("expired")
	errRetry    = errors.New("try again")
)

type cardError struct {
	Code    string `json:"-"`
	Amount  int64
	Tags    map[string][]int
	Err     error
	private error
}

func (e *cardError) Error() string { return e.Code + ": " + e.Err.Error() + e.private.Error() }
func (e *cardError) Unwrap() error { return e.Err }

type codeError struct {
	Code int
	Text string
}

func (e codeError) Error() string { return fmt.Sprint(e.Code, e.Text) }
func (e codeError) Is(target error) bool {
	other, ok := target.(codeError)
	return ok && other.Code == e.Code || target == errRetry && e.Code == 2
}

func roundTrip(t *testing.T, err error) (error, string) { //nolint:revive,staticcheck // the error is the value
	t.Helper()
	record, _ := Of(err)
	data, failure := json.Marshal(record)
	var read Record
	if failure = errors.Join(failure, json.Unmarshal(data, &read)); failure != nil {
		t.Fatal(failure)
	}
	return read.Rebuild(), string(data)
}

func randomError(r *rand.Rand, depth int) error {
	if depth == 0 {
		leaves := []error{
			errDeclined, errExpired, io.EOF, context.DeadlineExceeded, syscall.ENOENT, syscall.EACCES, codeError{r.IntN(3), "text"},
			&client.Error{Code: codes.NotFound}, status.Error(codes.Aborted, "conflict"), &net.DNSError{Name: "x", IsTimeout: r.IntN(2) == 0},
		}
		return leaves[r.IntN(len(leaves))]
	}
	inner := randomError(r, depth-1)
	switch r.IntN(4) {
	case 0:
		return fmt.Errorf("step %d: %w", r.Int(), inner)
	case 1:
		return errors.Join(inner, randomError(r, r.IntN(depth)))
	case 2:
		return &fs.PathError{Op: "open", Path: fmt.Sprint(r.Int()), Err: inner}
	}
	return &cardError{"card", int64(r.Uint64()), map[string][]int{"a": {r.Int()}}, inner, io.EOF}
}

// observe returns what a handler can learn from an error.
func observe(err error) (facts []any) {
	for _, target := range []error{
		errDeclined, errExpired, errRetry, io.EOF, context.DeadlineExceeded, fs.ErrNotExist, fs.ErrPermission, syscall.ENOENT,
		client.ErrNotFound, codeError{1, "other text"},
	} {
		facts = append(facts, errors.Is(err, target))
	}
	if e, ok := errors.AsType[*cardError](err); ok {
		facts = append(facts, e.Code, e.Amount, e.Tags, e.Err.Error(), e.Error() != "")
	}
	if e, ok := errors.AsType[*os.PathError](err); ok {
		facts = append(facts, e.Error())
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		facts = append(facts, e.Name, e.Timeout())
	}
	var timeout interface{ Timeout() bool }
	if errors.As(err, &timeout) {
		facts = append(facts, timeout.Timeout())
	}
	number, _ := errors.AsType[syscall.Errno](err)
	code, _ := errors.AsType[codeError](err)
	return append(facts, err.Error(), number, code, status.Code(err), errors.Unwrap(err) == nil)
}

func TestRebuiltErrorLooksLikeTheOriginal(t *testing.T) {
	Register(errRetry)
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		original := randomError(r, r.IntN(5))
		rebuilt, data := roundTrip(t, original)
		if got, want := observe(rebuilt), observe(original); !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, want %v, from %s", got, want, data)
		}
	}
}

type responseError struct{ Response *http.Response }

func (responseError) Error() string { return "refused" }

func TestResponseKeepsItsStatusButNotItsCredentials(t *testing.T) {
	req, _ := http.NewRequest(http.MethodGet, "http://localhost", nil)
	req.Header.Set("Authorization", "secret")
	rebuilt, data := roundTrip(t, responseError{&http.Response{StatusCode: 402, Request: req}})
	if e, ok := errors.AsType[responseError](rebuilt); !ok || e.Response.StatusCode != 402 || strings.Contains(data, "secret") {
		t.Errorf("recorded %s, want the status without the header", data)
	}
}

type cycle struct{ Text string }

func (c *cycle) Error() string   { return c.Text }
func (c *cycle) Unwrap() []error { return []error{errDeclined, c, c} }

func TestHostileErrorsAreBounded(t *testing.T) {
	for _, err := range []error{(*cardError)(nil), &cycle{strings.Repeat("\x01", 7000)}} {
		record, _ := Of(err)
		size := func() int { data, _ := json.Marshal(record); return len(data) }
		for round := 0; size() > 2000; round++ {
			if !record.Shrink(round) {
				t.Fatalf("%T still takes %d bytes", err, size())
			}
		}
	}
}
