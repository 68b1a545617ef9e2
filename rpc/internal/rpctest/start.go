package rpctest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/work"
)

// Config is what options can change about a member before it starts.
type Config struct {
	Node      raftfsm.Config       // the API server shares its logger and network
	Registry  *prometheus.Registry // receives the API server's metrics
	Bootstrap access.Bootstrap     // the API server's bootstrap token
	Now       func() time.Time     // the API server's clock; nil means the default

	api []any // the functions given to WithAPI
}

// An Option changes a member's configuration.
type Option func(*Config)

// WithAPI changes the configuration of the API server. C must be rpc.Config, which this package
// cannot name.
func WithAPI[C any](change func(*C)) Option {
	return func(c *Config) { c.api = append(c.api, change) }
}

// ApplyAPI applies the functions given to WithAPI to an rpc.Config.
func ApplyAPI[C any](c *Config, api *C) {
	for _, change := range c.api {
		change.(func(*C))(api)
	}
}

// WithTTL sets the TTL of sessions.
func WithTTL(d time.Duration) Option {
	return func(c *Config) { c.Node.SessionTTL = d }
}

// WithSupportedLevel sets the highest feature level that the member supports.
func WithSupportedLevel(level uint32) Option {
	return func(c *Config) { c.Node.SupportedLevel = level }
}

// WithClock gives the API server a clock that the test can move. The node keeps its own.
func WithClock(clock *SkewedClock) Option {
	return func(c *Config) { c.Now = clock.Now }
}

// WithBootstrapToken makes the member require tokens, and accept root as its bootstrap token.
func WithBootstrapToken(root string) Option {
	return func(c *Config) {
		c.Bootstrap = access.Bootstrap{Hashes: []access.Hash{access.HashOf(root)}, Token: root}
	}
}

// OverTCP puts the member of a benchmark on the kernel's network.
func OverTCP(c *Config) { c.Node.Network = nil }

// Server is the part of rpc.Server that a Member uses.
type Server interface {
	Run(context.Context) error
	APIAddr() string
	HTTPAddr() string
}

// NewServer creates the API server of a node, and returns it with its worker service.
type NewServer func(*raftfsm.Node, *Config) (Server, *work.Service, error)

// Start runs a member with the default timeouts until the test ends. It keeps its data in dir, and
// has a new network in memory.
func Start(t testing.TB, newServer NewServer, dir string, options ...Option) *Member {
	t.Helper()
	log := slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	config := &Config{
		Node:     raftfsm.Config{DataDir: dir, NodeID: "n1", Bootstrap: true, Logger: log, MinFree: 1, Network: memnet.New(0).Host()},
		Registry: prometheus.NewRegistry(),
	}
	for _, option := range options {
		option(config)
	}
	life, end := context.WithTimeout(context.Background(), time.Hour)
	t.Cleanup(end)
	m := &Member{
		T:         t,
		Life:      life,
		Registry:  config.Registry,
		Network:   network.Or(config.Node.Network, network.TCP{}),
		config:    config,
		newServer: newServer,
		Started:   time.Now(),
	}

	var err error
	m.Node, err = raftfsm.Open(config.Node)
	m.Check(err)
	m.Server, m.WorkService, err = newServer(m.Node, config)
	m.Check(err)
	m.Stop = Run(t, m.Node, m.Server)
	m.connect()
	if !config.Node.Bootstrap { // it joins another member
		return m
	}
	Until(t, Timeout, "the member leads and uses all features", func() bool {
		s := m.Node.Status()
		return s.Serving && m.WorkService.Stats().Leads && s.FeatureLevel == s.SupportedLevel
	})
	return m
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s", p)
	return len(p), nil
}

// WithSlowLog makes each write to the log take a millisecond, so that requests overlap and entries have different times.
func WithSlowLog(c *Config) {
	c.Node.BeforeWrite = func() { time.Sleep(time.Millisecond) } // fixed wait: a simulated disk
}

// WithIDsFromOne numbers tasks as a development server does, so that two clusters assign the same IDs.
func WithIDsFromOne(c *Config) { c.Node.TaskIDsFromOne = true }
