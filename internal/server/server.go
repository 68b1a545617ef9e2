package server

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/internal/repair"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/founding"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/web"
)

// Server is a cluster member: a Raft node, and the API that serves it.
type Server struct {
	config      Config
	credentials memberCredentials
	former      *founding.Former // finds or bootstraps the cluster
	node        *raftfsm.Node
	api         *rpc.Server
	dashboard   net.Listener     // the dashboard's Unix socket, or nil
	memory      *memoryTuner     // nil without Config.Memory
	repairer    *repair.Repairer // nil with Config.NoSelfRepair
	joinRefused chan error       // receives the reason if the server must not join its cluster
}

// New opens the data directory and the listeners. With an empty directory it blocks until it has
// found or bootstrapped a cluster, or ctx is cancelled. The caller must call Run, which releases
// these resources when it returns.
func New(ctx context.Context, cfg Config) (*Server, error) {
	cfg = cfg.withDefaults()
	if cfg.Backups != nil { // a schedule has the state of one run, and a repair starts another
		cfg.Backups = new(*cfg.Backups)
	}
	if err := cfg.checkAuthRequired(); err != nil {
		return nil, err
	}

	s := &Server{
		config:      cfg,
		credentials: cfg.credentials(),
		joinRefused: make(chan error, 1),
	}

	// openNode can wait a long time for a cluster, so renewed certificates must be loaded before Run
	// starts.
	stopWatching := cfg.watchCertificates(ctx)
	defer stopWatching()

	// Backups are set up in two parts: the check of their encryption keys is added before the node
	// opens, and the schedule is attached once the node exists.
	protectBackups(&cfg)
	registry := NewRegistry()
	if err := s.openNode(ctx, registry); err != nil {
		return nil, cfg.explainDamage(err)
	}
	cfg.noteAuthRequired()

	registry.MustRegister(cfg.Membership.bootstrapsAloneMetric(), cfg.archiveConfiguredMetric())

	if err := attachBackups(&cfg, s.node, registry); err != nil {
		return nil, errors.Join(err, s.closeNode(ctx))
	}
	if err := s.openAPI(registry); err != nil {
		return nil, errors.Join(err, s.closeNode(ctx))
	}

	if cfg.Membership.Exposed != nil {
		cfg.warnExposed()
	}
	if cfg.OnOpen != nil {
		cfg.OnOpen(s)
	}
	return s, nil
}

// openNode opens the data directory and the Raft node. With an empty directory, it blocks until the
// member has found or bootstrapped a cluster.
func (s *Server) openNode(ctx context.Context, registry *prometheus.Registry) (err error) {
	cfg := &s.config
	s.former = cfg.newFormer()
	s.guardJoin()

	node := cfg.Node
	if cfg.AddProcessors {
		addProcessors()
	}
	cpuquota.Set(cgroupCores(os.DirFS("/")))
	if cfg.Memory != nil {
		s.memory = newMemoryTuner(*cfg.Memory, availableMemory(os.DirFS("/")), cfg.Logger)
		node.Memory = s.memory.nodeConfig()
	}

	node.Form = func(f raftfsm.Forming) (raftfsm.Founding, error) { return s.form(ctx, f) }
	node.Security = cfg.Security
	node.Logger = cfg.Logger
	node.Registerer = registry
	node.Now = cfg.Now
	node.Network = cfg.Network
	s.node, err = raftfsm.Open(node)
	return err
}

// openAPI opens the listeners of the API and the dashboard. The node must be open.
func (s *Server) openAPI(registry *prometheus.Registry) (err error) {
	cfg := &s.config
	api := cfg.API
	if api.Dashboard, err = web.Handler(); err != nil {
		return err
	}

	api.Node = s.node
	api.AdvertiseHost = cfg.Node.AdvertiseHost
	api.Version = cfg.Version
	api.Security = cfg.Security
	api.Logger = cfg.Logger
	api.Registerer = registry
	api.Gatherer = registry
	api.Now = cfg.Now
	api.AgreedNow = s.node.Now
	api.Network = cfg.Network
	api.AlertNetwork = cfg.Network
	api.ActivityFile = store.Dir(cfg.Node.DataDir).Activity()
	api.Backups = backupStatus(cfg.Backups)

	cfg.standIn.stop()
	if api.Socket, s.dashboard, err = s.listenOnSockets(); err != nil {
		return err
	}
	s.api, err = rpc.New(api)
	if err != nil && api.Socket != nil {
		return errors.Join(err, api.Socket.Close(), s.dashboard.Close())
	}
	return err
}

// closeNode releases a node that was opened but never run. A node releases its resources when Run
// returns, so closeNode runs it with a cancelled context.
func (s *Server) closeNode(ctx context.Context) error {
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	return s.node.Run(cancelled)
}

// Status returns the member's view of itself and its cluster.
func (s *Server) Status() raftfsm.Status { return s.node.Status() }

// APIAddr returns the address of the gRPC listener.
func (s *Server) APIAddr() string { return s.api.APIAddr() }

// DashboardURL returns the address of the dashboard for a browser on the same host.
func (s *Server) DashboardURL() string {
	scheme := "http"
	if s.config.Security != nil {
		scheme = "https"
	}

	addr := s.api.HTTPAddr()
	if host, port, err := net.SplitHostPort(addr); err == nil && net.ParseIP(host).IsUnspecified() {
		addr = net.JoinHostPort("localhost", port)
	}
	return scheme + "://" + addr + "/"
}
