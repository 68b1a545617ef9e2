package rpc

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/founding"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/memnet"
)

const testTimeout = rpctest.Timeout

// simulate runs a parallel test in fake time, in which computation takes no time. The test must not call t.Run.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	simulateAlone(t, test)
}

// simulateAlone is simulate for a test that measures the allocations of the process.
func simulateAlone(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // goroutines that outlive their server, such as those of Raft, end on timers
		test(t)
	})
}

// simulateMember is simulate for a test of one member with the default configuration.
func simulateMember(t *testing.T, test func(*testing.T, *member)) {
	simulate(t, func(t *testing.T) { test(t, start(t)) })
}

// member is a node with its API server, wired as in production, and clients for it.
type member struct {
	t        testing.TB
	node     *raftfsm.Node
	server   *Server
	registry *prometheus.Registry
	http     *http.Client
	conn     *grpc.ClientConn
	tasks    pb.TaskServiceClient
	queues   pb.QueueServiceClient
	batches  pb.BatchServiceClient
	workers  pb.WorkerServiceClient
	cluster  pb.ClusterServiceClient
	stop     func()          // stops the member cleanly and waits; may be called more than once
	life     context.Context // limits all requests together, so that no loop runs forever
	started  time.Time
}

type memberOption func(*raftfsm.Config, *Config)

func withTTL(d time.Duration) memberOption {
	return func(n *raftfsm.Config, _ *Config) { n.SessionTTL = d }
}

// withSlowLog makes each write to the log take a millisecond, so that requests overlap and entries have different times.
func withSlowLog(n *raftfsm.Config, _ *Config) {
	n.BeforeWrite = func() { time.Sleep(time.Millisecond) } // fixed wait: a simulated disk
}

// idsFromOne numbers tasks as a development server does, so that two clusters assign the same IDs.
func idsFromOne(n *raftfsm.Config, _ *Config) { n.TaskIDsFromOne = true }

// overTCP puts the member of a benchmark on the kernel's network.
func overTCP(n *raftfsm.Config, c *Config) { n.Network, c.Network = nil, nil }

// joining configures a further member of m's cluster.
func (m *member) joining(id string) memberOption {
	return func(n *raftfsm.Config, c *Config) {
		n.Bootstrap, n.NodeID, n.ClusterID = false, id, m.node.Status().ClusterID
		n.Network, c.Network = m.server.cfg.Network, m.server.cfg.Network
	}
}

// start runs a member with the default timeouts until the test ends. It has a temporary directory and a new network in memory.
func start(t testing.TB, options ...memberOption) *member {
	t.Helper()
	return startIn(t, t.TempDir(), options...)
}

func startIn(t testing.TB, dir string, options ...memberOption) *member {
	t.Helper()
	log := slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	life, end := context.WithTimeout(context.Background(), time.Hour)
	t.Cleanup(end)
	m := &member{t: t, registry: prometheus.NewRegistry(), life: life, started: time.Now()}
	host := memnet.New(0).Host()
	nodeConfig := raftfsm.Config{DataDir: dir, NodeID: "n1", Bootstrap: true, Logger: log, MinFree: 1, Network: host}
	config := Config{
		APIAddr: "127.0.0.1:0", HTTPAddr: "127.0.0.1:0", Version: "test", Logger: log, Registerer: m.registry, Gatherer: m.registry,
		Network: host,
	}
	for _, o := range options {
		o(&nodeConfig, &config)
	}
	var err error
	m.node, err = raftfsm.Open(nodeConfig)
	m.check(err)
	config.Node = m.node
	m.server, err = New(config)
	m.check(err)
	m.stop = rpctest.Run(t, m.node, m.server)
	m.connect()
	if !nodeConfig.Bootstrap { // it joins another member
		return m
	}
	rpctest.Until(t, testTimeout, "the member leads and uses all features", func() bool {
		s := m.node.Status()
		return s.Serving && m.server.workers.Stats().Leads && s.FeatureLevel == s.SupportedLevel
	})
	return m
}

// dial connects to an address on the member's network.
func (m *member) dial(addr string) net.Conn {
	m.t.Helper()
	conn, err := m.server.cfg.Network.Dial(m.ctx(), addr)
	m.check(err)
	m.t.Cleanup(func() { conn.Close() })
	return conn
}

// serve runs a further gRPC server on the member's network, and connects to it.
func (m *member) serve(server *grpc.Server) *grpc.ClientConn {
	m.t.Helper()
	listener, err := m.server.cfg.Network.Listen("127.0.0.1:0")
	m.check(err)
	go server.Serve(listener)
	m.t.Cleanup(server.Stop)
	return rpctest.GRPC(m.t, m.server.cfg.Network, listener.Addr().String())
}

func (m *member) connect() {
	m.t.Helper()
	conn := rpctest.GRPC(m.t, m.server.cfg.Network, m.server.APIAddr())
	m.conn, m.http = conn, rpctest.HTTP(m.t, m.server.cfg.Network)
	m.tasks, m.queues = pb.NewTaskServiceClient(conn), pb.NewQueueServiceClient(conn)
	m.batches = pb.NewBatchServiceClient(conn)
	m.workers, m.cluster = pb.NewWorkerServiceClient(conn), pb.NewClusterServiceClient(conn)
}

// startGroup starts a cluster of voters. The first member is the leader.
func startGroup(t *testing.T, size int, options ...memberOption) []*member {
	t.Helper()
	return growGroup(t, start(t, options...), size, options...)
}

// growGroup adds voters to a single member, and returns all members.
func growGroup(t *testing.T, lead *member, size int, options ...memberOption) []*member {
	t.Helper()
	list := []*member{lead}
	for i := 1; i < size; i++ {
		m := start(t, append(slices.Clone(options), lead.joining(fmt.Sprint("n", i+1)))...)
		former := founding.Former{Join: []string{lead.server.APIAddr()}, Logger: m.server.cfg.Logger, Network: m.server.cfg.Network}
		former.Announce(withToken(m.ctx(), m.server.cfg.Bootstrap.Token), m.node)
		list = append(list, m)
	}
	lead.until("all vote", func() bool {
		all := lead.node.Status().Members
		return len(all) == size && !slices.ContainsFunc(all, func(m raftfsm.Member) bool { return !m.Voter })
	})
	return list
}

// handOver transfers the member's leadership, and returns the new leader.
func (m *member) handOver(group []*member) *member {
	m.t.Helper()
	m.check(m.node.Transfer(m.ctx(), ""))
	i := -1
	m.until("another member leads", func() bool {
		i = slices.IndexFunc(group, func(other *member) bool { return other != m && other.server.workers.Stats().Leads })
		return i >= 0
	})
	return group[i]
}

// until polls until ok returns true. It gives up before the TTL of a session, whose expiry would make many conditions true.
func (m *member) until(what string, ok func() bool) {
	m.t.Helper()
	rpctest.Until(m.t, 25*time.Second, what, ok)
}

// since returns the time since t, rounded to hide the delay of the network.
func since(t time.Time) time.Duration { return time.Since(t).Round(10 * time.Millisecond) }

// check ends the test if err is not nil.
func (m *member) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// must is check for a call whose result is not needed.
func (m *member) must(_ any, err error) {
	m.t.Helper()
	m.check(err)
}

// ctx returns a context for one request.
func (m *member) ctx() context.Context {
	ctx, cancel := context.WithTimeout(m.life, 2*testTimeout)
	m.t.Cleanup(cancel)
	return ctx
}

// enqueue enqueues tasks and returns their IDs.
func (m *member) enqueue(tasks ...*pb.NewTask) []string {
	m.t.Helper()
	out, err := m.tasks.Enqueue(m.ctx(), &pb.EnqueueRequest{Tasks: tasks})
	m.check(err)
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
	m.check(err)
	return out.GetTask()
}

// late returns the number of late wake-ups that the dispatcher's sweep found.
func (m *member) late() float64 { return m.metric("rowlock_dispatch_late_wakeups_total") }

// metric returns the sum of a metric's series.
func (m *member) metric(name string) float64 {
	m.t.Helper()
	families, err := m.registry.Gather()
	m.check(err)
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
