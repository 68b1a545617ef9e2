package main

import (
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// serverWithoutErase responds to a vacuum as version 0.6.0 does.
type serverWithoutErase struct {
	rowlockv1.UnimplementedMaintenanceServiceServer
}

func (serverWithoutErase) VacuumMember(_ *rowlockv1.VacuumMemberRequest, stream rowlockv1.MaintenanceService_VacuumMemberServer) error {
	return stream.Send(&rowlockv1.VacuumMemberResponse{File: "state", Done: true})
}

func TestVacuumFailsIfItCannotErase(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rowlockv1.RegisterClusterServiceServer(server, level5Server{})
	rowlockv1.RegisterMaintenanceServiceServer(server, serverWithoutErase{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	for _, c := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"vacuum"}, 0, ""},
		{[]string{"vacuum", "--erase"}, 1, "does not support --erase"},
		{[]string{"vacuum", "--erase", "--data-dir", t.TempDir()}, cli.ExitUsage, "needs a running member"},
	} {
		if code, _, stderr := run(t, listener.Addr().String(), c.args...); code != c.code || !strings.Contains(stderr, c.text) {
			t.Errorf("%v: got exit code %d and %q, want %d and %q", c.args, code, stderr, c.code, c.text)
		}
	}
}
