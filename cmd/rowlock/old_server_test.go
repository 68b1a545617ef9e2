package main

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// oldServer is a member of a cluster below the lowest level that the command line accepts.
type oldServer struct {
	rowlockv1.UnimplementedClusterServiceServer
}

func (oldServer) GetStatus(context.Context, *rowlockv1.GetStatusRequest) (*rowlockv1.GetStatusResponse, error) {
	return &rowlockv1.GetStatusResponse{FeatureLevel: protocol.MinLevel - 1, SupportedLevel: protocol.MinLevel - 1}, nil
}

func TestCommandsAdviseToUpgradeAnOldServer(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rowlockv1.RegisterClusterServiceServer(server, oldServer{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	for _, c := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"cluster", "status"}, 0, ""},
		{[]string{"enqueue", "mail"}, cli.ExitRefused, "upgrade all servers"},
		{[]string{"queue", "list"}, cli.ExitRefused, "upgrade all servers"},
		{[]string{"vacuum", "--erase"}, cli.ExitRefused, "upgrade all servers"},
		{[]string{"vacuum", "--erase", "--data-dir", t.TempDir()}, cli.ExitUsage, "needs a running member"},
	} {
		if code, _, stderr := run(t, listener.Addr().String(), c.args...); code != c.code || !strings.Contains(stderr, c.text) {
			t.Errorf("%v: got exit code %d and %q, want %d and %q", c.args, code, stderr, c.code, c.text)
		}
	}
}
