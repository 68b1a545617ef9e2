package cli

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
)

func TestExitCodes(t *testing.T) {
	for code, want := range map[codes.Code]int{
		codes.InvalidArgument: ExitUsage, codes.OutOfRange: ExitUsage, codes.NotFound: ExitNotFound,
		codes.PermissionDenied: ExitRefused, codes.Unauthenticated: ExitRefused, codes.FailedPrecondition: ExitRefused,
		codes.AlreadyExists: ExitRefused, codes.ResourceExhausted: ExitRefused, codes.Unavailable: ExitUnavailable,
		codes.DeadlineExceeded: ExitUnavailable, codes.Internal: ExitFailed, codes.DataLoss: ExitFailed,
	} {
		if got := ExitCode(int32(code)); got != want {
			t.Errorf("%s: exit code %d, want %d", code, got, want)
		}
	}
	interrupted, cancel := context.WithCancel(context.Background())
	cancel()
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want int
	}{
		{context.Background(), Usagef("no"), ExitUsage},
		{context.Background(), fmt.Errorf("doing it: %w", Usagef("no")), ExitUsage},
		{context.Background(), &ExitError{Code: ExitRefused}, ExitRefused},
		{context.Background(), fmt.Errorf("%w: gone", client.ErrUnknownOutcome), ExitUnavailable},
		{context.Background(), errors.New("disk on fire"), ExitFailed},
		{context.Background(), &client.Error{Code: codes.FailedPrecondition, Reason: "feature_level"}, ExitRefused}, // from the client
		{context.Background(), &client.Error{Code: codes.Unavailable, Reason: "feature_level"}, ExitRefused},        // from a server
		{interrupted, context.Canceled, ExitFailed},
	} {
		if got, text := Explain(c.ctx, c.err); got != c.want {
			t.Errorf("%v: exit code %d (%s), want %d", c.err, got, text, c.want)
		}
	}
}

func TestErrorsAreOneLine(t *testing.T) {
	if got := OneLine("yaml:\n\tline 1:\r\n  bad"); got != "yaml: line 1: bad" {
		t.Errorf("got %q", got)
	}
}
