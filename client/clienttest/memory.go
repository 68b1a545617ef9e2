package clienttest

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TB is the subset of testing.TB that this package uses.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Cleanup(fn func())
	Context() context.Context
}

// Memory is an in-memory server that records enqueued tasks, graphs, batches and signals for a test
// to inspect. It does not run them. It validates them as the servers do, and honors unique keys,
// delays, times to live, dependencies and request IDs, but not quotas or queue settings. Other
// requests and fields return an error that names them; use Start to test them against a real
// server.
type Memory struct {
	tb       TB
	listener *bufconn.Listener
	store    *store
	client   *client.Client
}

// bufferSize is the buffer size of an in-memory connection, in bytes.
const bufferSize = 1 << 20

// NewMemory returns a Memory that is closed when the test ends.
func NewMemory(tb TB) *Memory {
	tb.Helper()
	m := &Memory{tb: tb, listener: bufconn.Listen(bufferSize), store: newStore()}
	server := grpc.NewServer(grpc.UnaryInterceptor(screenRequest), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		return unimplemented(method)
	}))
	rowlockv1.RegisterTaskServiceServer(server, taskService{store: m.store})
	rowlockv1.RegisterWorkflowServiceServer(server, workflowService{store: m.store})
	rowlockv1.RegisterBatchServiceServer(server, batchService{store: m.store})
	rowlockv1.RegisterStepServiceServer(server, stepService{store: m.store})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(m.listener) // returns after Stop
	}()
	tb.Cleanup(func() {
		server.Stop()
		<-done
	})
	m.client = m.Connect(client.Config{})
	return m
}

// Client returns the client to pass to the code under test.
func (m *Memory) Client() *client.Client { return m.client }

// Connect returns an additional client, for example with the program's middleware or codec. It is
// closed when the test ends.
func (m *Memory) Connect(config client.Config) *client.Client {
	m.tb.Helper()
	config.Addrs = []string{"memory"}
	config.TransportCredentials = nil
	config.CallCredentials = nil
	config.DialOptions = append(config.DialOptions[:len(config.DialOptions):len(config.DialOptions)],
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return m.listener.DialContext(ctx) }))
	c, err := client.New(config)
	if err != nil {
		m.tb.Fatalf("clienttest: %v", err)
	}
	m.tb.Cleanup(func() { _ = c.Close() }) // no request is in flight
	return c
}

// Reset discards all tasks.
func (m *Memory) Reset() { m.store.reset() }

// Tasks returns all enqueued tasks in order, including cancelled tasks.
func (m *Memory) Tasks() []*client.TaskInfo {
	m.tb.Helper()
	var list []*client.TaskInfo
	for _, id := range m.store.ids() {
		t, err := m.client.Get(m.tb.Context(), id)
		if err != nil {
			m.tb.Fatalf("clienttest: task %s: %v", id, err)
		}
		list = append(list, t)
	}
	return list
}
