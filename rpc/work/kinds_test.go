package work_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestLimitOnTheKindsOfAWorker(t *testing.T) {
	for _, c := range []struct {
		kinds int
		code  codes.Code
		text  string
	}{
		{1000, codes.OK, ""},
		{1001, codes.InvalidArgument, "at most 1000"},
	} {
		t.Run(fmt.Sprintf("%d kinds", c.kinds), func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := servertest.Start(t)
				h := rpctest.Hello("q")
				for i := range c.kinds {
					h.Worker.Kinds = append(h.Worker.Kinds, fmt.Sprintf("%0*d", message.MaxKind, i))
				}
				_, unary := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: h.GetWorker()})
				stream, err := m.Workers.Work(m.Ctx())
				m.Check(err)
				m.Check(stream.Send(&pb.WorkRequest{Hello: h}))
				_, streamed := stream.Recv()
				for _, err := range []error{unary, streamed} {
					if got := status.Convert(err); got.Code() != c.code || !strings.Contains(got.Message(), c.text) {
						t.Errorf("got %v, want %v with %q", err, c.code, c.text)
					}
				}
			})
		})
	}
}
