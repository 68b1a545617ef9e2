package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/founding"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/web"
)

// Server is a cluster member.
type Server struct {
	config      Config
	credentials memberCredentials
	former      *founding.Former
	node        *raftfsm.Node
	api         *rpc.Server
	dashboard   net.Listener // nil without sockets
	memory      *memoryTuner // nil without Config.Memory
	refused     chan error   // why the server must not join its cluster
}

// New opens the data directory and the listeners. With an empty directory it blocks until it has
// found or bootstrapped a cluster, or ctx is cancelled. The caller must call Run, which releases
// these resources when it returns.
func New(ctx context.Context, c Config) (*Server, error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if err := c.checkAuthRequired(); err != nil {
		return nil, err
	}
	s := &Server{config: c, credentials: memberCredentials{c.Security, c.API.Bootstrap.Token}, refused: make(chan error, 1)}
	defer s.watchCertificates(ctx)() // certificates can be renewed while the member waits for its cluster
	protectBackups(&c)
	registry := NewRegistry()
	if err := s.openNode(ctx, registry); err != nil {
		return nil, err
	}
	c.recordAuthRequired()
	registry.MustRegister(c.Membership.bootstrapsAloneMetric(), c.archiveConfiguredMetric())
	if err := attachBackups(&c, s.node, registry); err != nil {
		return nil, errors.Join(err, s.closeNode(ctx))
	}
	if err := s.openAPI(registry); err != nil {
		return nil, errors.Join(err, s.closeNode(ctx))
	}
	if c.Membership.Exposed != nil {
		c.warnExposed()
	}
	return s, nil
}

func (s *Server) openNode(ctx context.Context, registry *prometheus.Registry) (err error) {
	c, m := &s.config, &s.config.Membership
	s.former = &founding.Former{
		Join: m.Join, Expect: m.BootstrapExpect, Refuse: m.Exposed,
		Late:    m.StatefulSet != nil && m.StatefulSet.Late(c.Node.NodeID, m.BootstrapExpect),
		APIAddr: c.API.APIAddr, HTTPAddr: c.API.HTTPAddr, Version: c.Version, Logger: c.Logger, Security: c.Security, Network: c.Network,
	}
	s.guardJoin()
	node := c.Node
	if c.AddProcessors {
		addProcessors()
	}
	cpuquota.Set(cgroupCores(os.DirFS("/")))
	if c.Memory != nil {
		s.memory = newMemoryTuner(*c.Memory, availableMemory(os.DirFS("/")), c.Logger)
		node.Memory = s.memory.nodeConfig()
	}
	node.Form = func(f raftfsm.Forming) (raftfsm.Founding, error) { return s.form(ctx, f) }
	node.Security = c.Security
	node.Logger = c.Logger
	node.Registerer = registry
	node.Now = c.Now
	node.Network = c.Network
	s.node, err = raftfsm.Open(node)
	return err
}

func (s *Server) openAPI(registry *prometheus.Registry) (err error) {
	c, api := &s.config, s.config.API
	if api.Dashboard, err = web.Handler(); err != nil {
		return err
	}
	api.Node = s.node
	api.AdvertiseHost = c.Node.AdvertiseHost
	api.Version = c.Version
	api.Security = c.Security
	api.Logger = c.Logger
	api.Registerer = registry
	api.Gatherer = registry
	api.Now = c.Now
	api.AgreedNow = s.node.Now
	api.Network = c.Network
	api.AlertNetwork = c.Network
	api.ActivityFile = store.Dir(c.Node.DataDir).Activity()
	api.Backups = backupStatus(c.Backups)
	if api.Socket, s.dashboard, err = s.listenOnSockets(); err != nil {
		return err
	}
	if s.api, err = rpc.New(api); err != nil && api.Socket != nil {
		return errors.Join(err, api.Socket.Close(), s.dashboard.Close())
	}
	return err
}

// closeNode releases a node that was opened but never run.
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
	scheme, addr := "http", s.api.HTTPAddr()
	if s.config.Security != nil {
		scheme = "https"
	}
	if host, port, err := net.SplitHostPort(addr); err == nil && net.ParseIP(host).IsUnspecified() {
		addr = net.JoinHostPort("localhost", port)
	}
	return scheme + "://" + addr + "/"
}
