package worker_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// oldCluster is below the lowest level that a worker accepts.
type oldCluster struct {
	rowlockv1.UnimplementedClusterServiceServer
}

func (oldCluster) GetStatus(context.Context, *rowlockv1.GetStatusRequest) (*rowlockv1.GetStatusResponse, error) {
	return &rowlockv1.GetStatusResponse{FeatureLevel: protocol.MinLevel - 1, SupportedLevel: protocol.MinLevel - 1}, nil
}

func TestWorkerStopsAtAClusterBelowMinLevel(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rowlockv1.RegisterClusterServiceServer(server, oldCluster{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	c, err := client.New(client.Config{Addrs: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(worker.AnyKind, func(context.Context, *worker.RawTask) error { return nil })

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := w.Run(ctx); err == nil || !strings.Contains(err.Error(), "upgrade all servers") {
		t.Errorf("got %v, want the advice to upgrade", err)
	}
}
