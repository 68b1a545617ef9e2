package rpc

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// testTimeout is how long a test waits for an expected event. It is generous, to tolerate a busy machine.
const testTimeout = 60 * time.Second

// member is a node with its API server, wired as in production, and clients for it.
type member struct {
	t        testing.TB
	node     *raftfsm.Node
	server   *Server
	registry *prometheus.Registry
	conn     *grpc.ClientConn
	tasks    pb.TaskServiceClient
	queues   pb.QueueServiceClient
	batches  pb.BatchServiceClient
	workers  pb.WorkerServiceClient
	cluster  pb.ClusterServiceClient
	stop     func() // stops the member cleanly and waits; may be called more than once
	life     context.Context
}

type memberOption func(*raftfsm.Config, *Config)

func withTTL(d time.Duration) memberOption {
	return func(n *raftfsm.Config, _ *Config) { n.SessionTTL = d }
}

// start runs a member in a temporary directory until the test ends.
func start(t testing.TB, options ...memberOption) *member {
	t.Helper()
	return startIn(t, t.TempDir(), options...)
}

func startIn(t testing.TB, dir string, options ...memberOption) *member {
	t.Helper()
	log := slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	life, end := context.WithTimeout(context.Background(), 4*testTimeout)
	t.Cleanup(end)
	m := &member{t: t, registry: prometheus.NewRegistry(), life: life}
	nodeConfig := raftfsm.Config{
		// Few test workers send heartbeats.
		DataDir: dir, NodeID: "n1", Bootstrap: true, Logger: log, SessionTTL: 10 * time.Minute, MinFree: 1,
		Raft: raftfsm.RaftConfig{ // short timeouts are safe with a single member, and speed up its election
			HeartbeatTimeout: 100 * time.Millisecond, ElectionTimeout: 100 * time.Millisecond, LeaderLeaseTimeout: 50 * time.Millisecond,
			HungDisk: time.Minute,
		},
		Checkpoints: raftfsm.CheckpointConfig{Interval: 50 * time.Millisecond}, // some tests wait for a checkpoint
	}
	config := Config{
		APIAddr: "127.0.0.1:0", HTTPAddr: "127.0.0.1:0", Version: "test", Logger: log, Registerer: m.registry, Gatherer: m.registry,
	}
	for _, o := range options {
		o(&nodeConfig, &config)
	}
	var err error
	if m.node, err = raftfsm.Open(nodeConfig); err != nil {
		t.Fatal(err)
	}
	config.Node = m.node
	if m.server, err = New(config); err != nil {
		t.Fatal(err)
	}
	m.run()
	m.connect()
	if !nodeConfig.Bootstrap { // it joins another member
		return m
	}
	select {
	case <-m.node.Ready():
	case <-time.After(testTimeout):
		t.Fatal("the node isn't ready")
	}
	m.until("the dispatcher leads", func() bool { return m.server.workers.Stats().Leads })
	m.until("all features are used", func() bool { return m.node.Status().FeatureLevel == m.node.Status().SupportedLevel })
	return m
}

func (m *member) run() {
	nodeCtx, stopNode := context.WithCancel(context.Background())
	apiCtx, stopAPI := context.WithCancel(context.Background())
	nodeEnd, apiEnd := make(chan error, 1), make(chan error, 1)
	go func() { nodeEnd <- m.node.Run(nodeCtx) }()
	go func() { apiEnd <- m.server.Run(apiCtx) }()
	m.stop = sync.OnceFunc(func() {
		stopAPI()
		if err := <-apiEnd; err != nil {
			m.t.Errorf("the API ended with %v", err)
		}
		stopNode()
		if err := <-nodeEnd; err != nil {
			m.t.Errorf("the node ended with %v", err)
		}
	})
	m.t.Cleanup(m.stop)
}

func (m *member) connect() {
	m.t.Helper()
	conn, err := grpc.NewClient(m.server.APIAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(64<<20)))
	if err != nil {
		m.t.Fatal(err)
	}
	m.conn = conn
	m.t.Cleanup(func() { _ = conn.Close() })
	m.tasks, m.queues = pb.NewTaskServiceClient(conn), pb.NewQueueServiceClient(conn)
	m.batches = pb.NewBatchServiceClient(conn)
	m.workers, m.cluster = pb.NewWorkerServiceClient(conn), pb.NewClusterServiceClient(conn)
}

// until polls until ok returns true, and fails the test after testTimeout.
func (m *member) until(what string, ok func() bool) {
	m.t.Helper()
	poll, deadline := time.NewTicker(time.Millisecond), time.After(testTimeout)
	defer poll.Stop()
	for !ok() {
		select {
		case <-poll.C:
		case <-deadline:
			m.t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// ctx returns a context for one request. All requests together are limited to four times testTimeout, so that no loop runs forever.
func (m *member) ctx() context.Context {
	ctx, cancel := context.WithTimeout(m.life, 2*testTimeout)
	m.t.Cleanup(cancel)
	return ctx
}

// enqueue enqueues tasks and returns their IDs.
func (m *member) enqueue(tasks ...*pb.NewTask) []string {
	m.t.Helper()
	out, err := m.tasks.Enqueue(m.ctx(), &pb.EnqueueRequest{Tasks: tasks})
	if err != nil {
		m.t.Fatal(err)
	}
	ids := make([]string, len(tasks))
	for i, r := range out.GetResults() {
		if r.GetError() != nil {
			m.t.Fatalf("task %d: %v", i, r.GetError())
		}
		ids[i] = r.GetTaskId()
	}
	return ids
}

func (m *member) get(id string) *pb.Task {
	m.t.Helper()
	out, err := m.tasks.GetTask(m.ctx(), &pb.GetTaskRequest{Id: id})
	if err != nil {
		m.t.Fatal(err)
	}
	return out.GetTask()
}

// late returns the number of late wake-ups that the dispatcher's sweep found.
func (m *member) late() float64 { return m.metric("rowlock_dispatch_late_wakeups_total") }

// metric returns the sum of a metric's series.
func (m *member) metric(name string) float64 {
	m.t.Helper()
	families, err := m.registry.Gather()
	if err != nil {
		m.t.Fatal(err)
	}
	sum := 0.0
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, s := range f.GetMetric() {
			sum += s.GetCounter().GetValue() + s.GetGauge().GetValue() + float64(s.GetHistogram().GetSampleCount())
		}
	}
	return sum
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s", p)
	return len(p), nil
}
