//go:build !windows

package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

const (
	// firstNodeID names the member in a new directory.
	firstNodeID        = "n1"
	defaultMemoryLimit = 256 << 20
	// events is the size of the buffer for watchers, which takes 3 MiB.
	events = 1 << 16
	day    = 24 * time.Hour
)

// start makes one attempt to start a server.
func start(ctx context.Context, c settings) (*Server, error) {
	s, _, err := host(ctx, c)
	return s, err
}

// host is like start, and also returns the member.
func host(ctx context.Context, c settings) (*Server, *server.Server, error) {
	config, err := c.member(ctx)
	if err != nil {
		return nil, nil, err
	}
	running, stop := context.WithCancel(context.Background())
	s, ready := &Server{stop: stop, done: make(chan struct{})}, make(chan *server.Server, 1)
	config.Node.OnPanic = s.finish // Run may never return after a panic
	config.OnReady = func(ctx context.Context, member *server.Server, _ client.Config) (err error) {
		if s.client, err = member.InProcessClient(c.Client); err != nil {
			return err
		}
		s.handler = member.Handler
		if ctx.Err() == nil {
			ready <- member
		}
		<-ctx.Done()
		return s.client.Close()
	}
	go func() {
		member, err := server.New(running, config)
		if err == nil {
			err = member.Run(running)
		}
		s.finish(err)
	}()
	select {
	case member := <-ready:
		return s, member, nil
	case <-s.done:
		return nil, nil, s.err
	case <-ctx.Done():
		return nil, nil, errors.Join(ctx.Err(), s.Close())
	}
}

// member returns the configuration of a single server without a Raft port that leaves the Go
// runtime unchanged.
func (c settings) member(ctx context.Context) (m server.Config, err error) {
	limit := cmp.Or(c.MemoryLimit, defaultMemoryLimit)
	switch {
	case c.Dir == "":
		return m, errors.New("no data directory given: set Config.Dir")
	case limit < raftfsm.MinMemoryLimit:
		return m, fmt.Errorf("the MemoryLimit is %d bytes, want at least 64 MiB", limit)
	case c.MaxFeatureLevel < 0:
		return m, fmt.Errorf("the MaxFeatureLevel is %d, want a feature level, or 0 for no limit", c.MaxFeatureLevel)
	case c.BackupDir != "" && (c.BackupTo != nil || strings.Contains(c.BackupDir, "://")):
		return m, errors.New("set either BackupDir to a path, or BackupTo to a bucket")
	case c.BackupDir != "":
		if c.BackupTo, err = bucket.OpenDir(c.BackupDir); err != nil {
			return m, err
		}
	}
	if c.Dir, err = filepath.Abs(c.Dir); err != nil { // the program may change its working directory
		return m, err
	}
	id, exists, err := store.LoadIdentity(c.Dir)
	if err != nil {
		return m, err
	}
	m = server.Config{
		Node: raftfsm.Config{
			DataDir: c.Dir, NodeID: cmp.Or(id.NodeID, firstNodeID), RaftAddr: inprocess.Addr, Events: events, TaskIDsFromOne: c.forTest,
			Memory: raftfsm.MemoryConfig{Limit: uint64(limit)}, SupportedLevel: c.supportedLevel,
			MaxFeatureLevel: uint32(min(c.MaxFeatureLevel, math.MaxInt32)),
		},
		API: rpc.Config{
			APIAddr: cmp.Or(c.APIAddr, inprocess.Addr), HTTPAddr: cmp.Or(c.HTTPAddr, inprocess.Addr), MemoryLimit: limit,
			Surroundings: c.securityReport, Reword: fieldNames,
		},
		Membership: server.MembershipConfig{BootstrapExpect: 1}, Version: version, Socket: !c.forTest, RequireSocket: c.Join,
		Logger: c.logger(), Insecure: c.Insecure,
	}
	if err := c.secure(&m); err != nil || c.BackupTo == nil {
		return m, err
	}
	m.Node.Archive = &raftfsm.ArchiveConfig{Bucket: c.BackupTo, Options: c.BackupOptions, Version: version}
	m.Backups = &backup.Schedule{To: c.BackupTo, Archive: c.BackupOptions, Every: day, Policy: backup.Policy{Daily: 7, Weekly: 8, Moments: 7 * day}}
	if exists { // a failing destination must not keep a server with data from starting
		return m, nil
	}
	return m, c.BackupTo.Probe(ctx)
}

func (c settings) logger() *slog.Logger {
	given := cmp.Or(c.Logger, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	return slog.New(fieldNameHandler{given.Handler()})
}

// secure loads the credentials, or checks that the ports need none.
func (c settings) secure(m *server.Config) error {
	for _, l := range c.securityReport().GetListeners() {
		if _, _, err := net.SplitHostPort(l.GetAddress()); err != nil {
			return err
		}
		if l.GetReachable() && c.CredentialsDir == "" && !c.Insecure {
			return fmt.Errorf("%s is not a loopback address: set CredentialsDir, or Insecure on a trusted network", l.GetAddress())
		}
	}
	if c.CredentialsDir == "" {
		return nil
	}
	path := func(name string) string { return filepath.Join(c.CredentialsDir, name) }
	files, certErr := cert.OpenMember(cert.Config{Cert: path("tls.crt"), Key: path("tls.key"), CA: path("ca.crt")})
	bootstrap, tokenErr := access.ReadBootstrap(path("token"))
	// The file may contain only hashes, so the program gets a token of its own, which is never stored.
	bootstrap.Token, _ = access.NewToken()
	bootstrap.Hashes = append(bootstrap.Hashes, access.HashOf(bootstrap.Token))
	m.Security, m.API.Bootstrap = &cert.Security{Files: files}, bootstrap
	return errors.Join(certErr, tokenErr)
}

// securityReport describes the ports and the backups for 'rowlock doctor security'.
func (c settings) securityReport() *rowlockv1.GetSecurityResponse {
	out := &rowlockv1.GetSecurityResponse{}
	for _, l := range []*rowlockv1.Listener{{Port: "api", Address: c.APIAddr}, {Port: "http", Address: c.HTTPAddr}} {
		if l.Address != "" {
			l.Reachable = server.Reachable(l.Address)
			out.Listeners = append(out.Listeners, l)
		}
	}
	if c.BackupTo != nil {
		out.Copies = []*rowlockv1.StoredCopy{{Kind: "backups", Encrypted: len(c.BackupOptions.Recipients) > 0}}
	}
	return out
}
