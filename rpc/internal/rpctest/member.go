package rpctest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
)

// Member is a node with its API server, wired as in production, and clients for it. Its helper
// methods fail the test on an error.
type Member struct {
	T       testing.TB
	Started time.Time
	Life    context.Context // limits all requests together, so that no loop runs forever
	Stop    func()          // stops the member cleanly and waits; may be called more than once

	Node        *raftfsm.Node
	Server      Server
	WorkService *work.Service
	Registry    *prometheus.Registry
	Network     network.Network

	HTTP    *http.Client
	Conn    *grpc.ClientConn
	Tasks   pb.TaskServiceClient
	Queues  pb.QueueServiceClient
	Batches pb.BatchServiceClient
	Workers pb.WorkerServiceClient
	Cluster pb.ClusterServiceClient

	config    *Config
	newServer NewServer
}

func (m *Member) connect() {
	m.T.Helper()
	m.HTTP = HTTP(m.T, m.Network)
	m.Conn = GRPC(m.T, m.Network, m.Server.APIAddr())
	m.Tasks = pb.NewTaskServiceClient(m.Conn)
	m.Queues = pb.NewQueueServiceClient(m.Conn)
	m.Batches = pb.NewBatchServiceClient(m.Conn)
	m.Workers = pb.NewWorkerServiceClient(m.Conn)
	m.Cluster = pb.NewClusterServiceClient(m.Conn)
}

// Ctx returns a context for one request.
func (m *Member) Ctx() context.Context {
	ctx, cancel := context.WithTimeout(m.Life, 2*Timeout)
	m.T.Cleanup(cancel)
	return ctx
}

// WithToken adds a bearer token to ctx.
func WithToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}

// Check ends the test if err is not nil.
func (m *Member) Check(err error) {
	m.T.Helper()
	if err != nil {
		m.T.Fatal(err)
	}
}

// Must is Check for a call whose result is not needed.
func (m *Member) Must(_ any, err error) {
	m.T.Helper()
	m.Check(err)
}

// Until polls until ok returns true. It gives up before the TTL of a session, whose expiry would
// make many conditions true.
func (m *Member) Until(what string, ok func() bool) {
	m.T.Helper()
	Until(m.T, 25*time.Second, what, ok)
}

// Dial connects to an address on the member's network.
func (m *Member) Dial(addr string) net.Conn {
	m.T.Helper()
	conn, err := m.Network.Dial(m.Ctx(), addr)
	m.Check(err)
	m.T.Cleanup(func() { conn.Close() })
	return conn
}

// Serve runs a further gRPC server on the member's network, and connects to it.
func (m *Member) Serve(server *grpc.Server) *grpc.ClientConn {
	m.T.Helper()
	listener, err := m.Network.Listen("127.0.0.1:0")
	m.Check(err)
	go func() { _ = server.Serve(listener) }() // it ends with the test
	m.T.Cleanup(server.Stop)
	return GRPC(m.T, m.Network, listener.Addr().String())
}

// RawCodec sends bytes without encoding them.
type RawCodec struct{}

// Marshal returns v, which must be a []byte.
func (RawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }

// Unmarshal stores b in v, which must be a *[]byte.
func (RawCodec) Unmarshal(b []byte, v any) error { *v.(*[]byte) = b; return nil }

// Name returns the name of the codec that RawCodec replaces.
func (RawCodec) Name() string { return "proto" }

// ReasonOf returns the reason in an error's status.
func ReasonOf(err error) string { return fault.Reason(status.Convert(err)) }

// AuditCounts returns the changes and errors of the audit records for an action.
func (m *Member) AuditCounts(action string) (counts []string) {
	m.T.Helper()
	list, err := pb.NewAccessServiceClient(m.Conn).ListAudit(m.Ctx(), &pb.ListAuditRequest{Action: action, After: new(uint64)})
	m.Check(err)
	for _, r := range list.GetRecords() {
		counts = append(counts, cmp.Or(r.GetError(), fmt.Sprint(r.GetChanged())))
	}
	return counts
}

// ActivityTotal returns the member's activity over seven days.
func (m *Member) ActivityTotal() *pb.ActivityTotal {
	m.T.Helper()
	a, err := pb.NewActivityServiceClient(m.Conn).GetActivity(m.Ctx(), &pb.GetActivityRequest{Seconds: 7 * 86400, IncludeCurrent: true})
	m.Check(err)
	return a.GetTotal()
}
