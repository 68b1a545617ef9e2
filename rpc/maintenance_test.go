package rpc

import (
	"errors"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestVacuumMember(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		c := pb.NewMaintenanceServiceClient(m.Conn)
		for name, x := range map[string]struct {
			req  *pb.VacuumMemberRequest
			code codes.Code
			text string
		}{
			"other member": {&pb.VacuumMemberRequest{Member: "n2"}, codes.FailedPrecondition, "this is member n1, not n2"},
			"no file":      {&pb.VacuumMemberRequest{Files: []string{"state", "journal"}}, codes.InvalidArgument, "files[1]"},
			"twice":        {&pb.VacuumMemberRequest{Files: []string{"log", "log"}}, codes.InvalidArgument, "files[1]"},
			"rate":         {&pb.VacuumMemberRequest{BytesPerSecond: -1}, codes.InvalidArgument, "bytes_per_second"},
		} {
			stream, err := c.VacuumMember(m.Ctx(), x.req)
			m.Check(err)
			_, err = stream.Recv()
			if s := status.Convert(err); s.Code() != x.code || !strings.Contains(s.Message(), x.text) {
				t.Errorf("%s: %v", name, err)
			}
		}
		stream, err := c.VacuumMember(m.Ctx(), &pb.VacuumMemberRequest{Member: "n1"})
		m.Check(err)
		var done []string
		for {
			r, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			m.Check(err)
			if r.GetDone() && r.GetAfterBytes() > 0 {
				done = append(done, r.GetFile())
			}
		}
		if strings.Join(done, " ") != "state log" {
			t.Errorf("done are %q", done)
		}
	})
}
