package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// previousServer is a member of the previous release, which would execute a dry run. It serves only
// its status, or statusErr.
type previousServer struct {
	rowlockv1.UnimplementedClusterServiceServer
	statusErr error
}

func (s previousServer) GetStatus(context.Context, *rowlockv1.GetStatusRequest) (*rowlockv1.GetStatusResponse, error) {
	return &rowlockv1.GetStatusResponse{FeatureLevel: protocol.LevelETags - 1, SupportedLevel: protocol.LevelETags - 1}, s.statusErr
}

// TestDryRunSendsNothingToThePreviousRelease includes a proxy that hides the cluster's level.
func TestDryRunSendsNothingToThePreviousRelease(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "shop.yaml")
	write(t, file, "owner: shop\nqueues: [{name: mail, max_running: 1}]")
	for want, statusErr := range map[string]error{
		"requires feature level 15":            nil,
		"checking the cluster's feature level": status.Error(codes.PermissionDenied, "not on the list"),
	} {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			method, _ := grpc.MethodFromServerStream(stream)
			t.Errorf("the server received %s", method)
			return status.Error(codes.Internal, "unexpected")
		}))
		rowlockv1.RegisterClusterServiceServer(server, previousServer{statusErr: statusErr})
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()

		code, _, stderr := run(t, listener.Addr().String(), "apply", "-f", file, "--dry-run")
		if code != cli.ExitRefused || !strings.Contains(stderr, want) {
			t.Errorf("got exit code %d and %q, want %d and %q", code, stderr, cli.ExitRefused, want)
		}
	}
}

// BenchmarkUnchangedFile compares applying an unchanged file with listing its schedules. The server runs
// in this process, so with -cpu 1 the time is the CPU time of both sides.
func BenchmarkUnchangedFile(b *testing.B) {
	for _, schedules := range []int{1000, 10_000} {
		server, err := boot("dev", "--data-dir", b.TempDir())
		if err != nil {
			b.Fatal(err)
		}
		text := []byte("owner: shop\nschedules:\n")
		for i := range schedules {
			text = fmt.Appendf(text, `  - name: customer-%d
    spec: {expression: "%d 9 1 1 *", time_zone: Europe/Berlin}
    task: {queue: mail, kind: report, payload: {customer: %[1]d}}
`, i, i%60)
		}
		file := filepath.Join(b.TempDir(), "shop.yaml")
		if err := os.WriteFile(file, text, 0o600); err != nil {
			b.Fatal(err)
		}
		execute := func(b *testing.B, args ...string) {
			var stderr strings.Builder
			if code := Main(b.Context(), args, nil, io.Discard, &stderr, []string{"ROWLOCK_ADDR=" + server.API}); code != cli.ExitDone {
				b.Fatalf("%q: exit code %d: %s", args, code, &stderr)
			}
		}
		execute(b, "apply", "-f", file)

		for _, args := range [][]string{{"schedule", "list", "--all"}, {"apply", "-f", file}} {
			b.Run(fmt.Sprintf("%s/%d", args[0], schedules), func(b *testing.B) {
				for b.Loop() {
					execute(b, args...)
				}
			})
		}
		server.stop()
	}
}
