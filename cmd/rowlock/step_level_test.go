package main

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// level5Server reports feature level 5, a cluster time that is ahead, and clocks set to 1970. It knows no alert condition.
type level5Server struct {
	rowlockv1.UnimplementedClusterServiceServer
	rowlockv1.UnimplementedAlertServiceServer
}

func (level5Server) PutAlert(context.Context, *rowlockv1.PutAlertRequest) (*rowlockv1.PutAlertResponse, error) {
	return nil, status.Error(codes.InvalidArgument, "a condition is required: schedules, failure_rate, age_seconds or dead_letters")
}

func (level5Server) GetStatus(context.Context, *rowlockv1.GetStatusRequest) (*rowlockv1.GetStatusResponse, error) {
	return &rowlockv1.GetStatusResponse{FeatureLevel: 5}, nil
}

func (level5Server) RewindTime(context.Context, *rowlockv1.RewindTimeRequest) (*rowlockv1.RewindTimeResponse, error) {
	return &rowlockv1.RewindTimeResponse{Ahead: true}, nil
}

// TestOlderServerGetsNoFieldsThatItIgnores checks that requests are not sent if a server would cancel at once, repeat later steps, drop a
// message or list all tasks instead. A rewind of the time only gets a warning.
func TestOlderServerGetsNoFieldsThatItIgnores(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rowlockv1.RegisterClusterServiceServer(server, level5Server{})
	rowlockv1.RegisterAlertServiceServer(server, level5Server{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	const want = "requires feature level 6"
	for _, line := range []string{"task cancel 1A --grace 1m", "task retry 1A --only-step pay", "task send 1A inbox"} {
		code, _, stderr := run(t, listener.Addr().String(), strings.Fields(line)...)
		if code != cli.ExitRefused || !strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", line, code, stderr, cli.ExitRefused, want)
		}
	}
	code, _, stderr := run(t, listener.Addr().String(), "task", "wait", "1A", "--checkpoint", "status")
	if code != cli.ExitRefused || !strings.Contains(stderr, "requires feature level 8") {
		t.Errorf("a wait for a checkpoint: got exit code %d and %q, want a refusal", code, stderr)
	}
	for _, line := range []string{"queue hold q --fair-key a", "queue lift q --whole-queue", "queue limit q --fair-key a --max-running 1"} {
		code, _, stderr := run(t, listener.Addr().String(), strings.Fields(line)...)
		if code != cli.ExitRefused || !strings.Contains(stderr, "requires feature level 9") {
			t.Errorf("%s: got exit code %d and %q, want a refusal", line, code, stderr)
		}
	}
	for _, line := range []string{"enqueue q --on-failure f", "schedule put s q --every 1h --on-failure f"} {
		code, _, stderr := run(t, listener.Addr().String(), strings.Fields(line)...)
		if code != cli.ExitRefused || !strings.Contains(stderr, "requires feature level 10") {
			t.Errorf("%s: got exit code %d and %q, want a refusal", line, code, stderr)
		}
	}
	code, _, stderr = run(t, listener.Addr().String(), "cluster", "rewind-time", "--dry-run")
	if code != 0 || !strings.Contains(stderr, "tasks early") || !strings.Contains(stderr, "away from this machine's") {
		t.Errorf("rewind-time: got exit code %d and %q, want 0 and warnings about the level and the clocks", code, stderr)
	}
	code, _, stderr = run(t, listener.Addr().String(), "alert", "put", "a", "--queue-warnings")
	if code != cli.ExitRefused || !strings.Contains(stderr, "upgrade all members") {
		t.Errorf("an alert on queue warnings: got exit code %d and %q, want advice to upgrade", code, stderr)
	}
	c, err := client.New(client.Config{Addrs: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _, err = c.Page(t.Context(), client.Query{WaitingFor: "inbox", Stale: true})
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a stale list: got %v, want %q", err, want)
	}
}
