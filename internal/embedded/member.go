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

// This file runs a cluster member inside the program's own process, which is called hosting it. It
// translates the program's settings into the configuration of a cluster with one member.

const (
	// firstNodeID names the member in a new directory.
	firstNodeID        = "n1"
	defaultMemoryLimit = 256 << 20
	// eventBufferSize is the number of task transitions that are buffered for watchers. They take
	// 3 MiB.
	eventBufferSize = 1 << 16
	day             = 24 * time.Hour
)

// start makes one attempt to start a server.
func start(ctx context.Context, settings settings) (*Server, error) {
	hosted, _, err := hostMember(ctx, settings)
	return hosted, err
}

// hostMember is like start, and also returns the member.
func hostMember(ctx context.Context, settings settings) (*Server, *server.Server, error) {
	config, err := settings.memberConfig(ctx)
	if err != nil {
		return nil, nil, err
	}

	// ctx limits only the start, so the member runs with a context of its own.
	running, stop := context.WithCancel(context.Background())
	hosted := &Server{stop: stop, done: make(chan struct{})}
	ready := make(chan *server.Server, 1)
	config.Node.OnPanic = hosted.finish // Run may never return after a panic

	// The member calls OnReady once it is ready, and keeps serving its API until OnReady returns. The
	// callback therefore blocks until the member stops, and closes the program's client while the API
	// still serves.
	config.OnReady = func(ctx context.Context, member *server.Server, _ client.Config) (err error) {
		if hosted.client, err = member.InProcessClient(settings.Client); err != nil {
			return err
		}
		hosted.handler = member.Handler
		if ctx.Err() == nil {
			ready <- member
		}
		<-ctx.Done()
		return hosted.client.Close()
	}

	go func() { hosted.finish(server.Serve(running, config)) }()

	select {
	case member := <-ready:
		return hosted, member, nil
	case <-hosted.done:
		if errors.Is(hosted.err, server.ErrAuthDropped) {
			return nil, nil, fmt.Errorf("%w: set CredentialsDir, or Insecure to turn authentication off", hosted.err)
		}
		return nil, nil, hosted.err
	case <-ctx.Done():
		return nil, nil, errors.Join(ctx.Err(), hosted.Close())
	}
}

// memberConfig validates the settings and returns the member's configuration. The member is the
// only one in its cluster, so it has no Raft port. It shares the process with the program, so it
// does not tune the Go runtime.
func (c settings) memberConfig(ctx context.Context) (config server.Config, err error) {
	limit := cmp.Or(c.MemoryLimit, defaultMemoryLimit)
	switch {
	case c.Dir == "":
		return config, errors.New("no data directory given: set Config.Dir")
	case limit < raftfsm.MinMemoryLimit:
		return config, fmt.Errorf("the MemoryLimit is %d bytes, want at least 64 MiB", limit)
	case c.MaxFeatureLevel != 0 && c.MaxFeatureLevel < int(server.MinLevel):
		return config, fmt.Errorf(
			"the MaxFeatureLevel is %d, want at least %d, or 0 for no limit: to stay at a lower level, run %s",
			c.MaxFeatureLevel, server.MinLevel, server.MinLevelRelease)
	case c.BackupDir != "" && (c.BackupTo != nil || strings.Contains(c.BackupDir, "://")):
		return config, errors.New("set either BackupDir to a path, or BackupTo to a bucket")
	case c.BackupDir != "":
		if c.BackupTo, err = bucket.OpenDir(c.BackupDir); err != nil {
			return config, err
		}
	}

	// The path is made absolute, because the program may change its working directory.
	if c.Dir, err = filepath.Abs(c.Dir); err != nil {
		return config, err
	}
	id, exists, err := store.LoadIdentity(c.Dir)
	if err != nil {
		return config, err
	}

	config = server.Config{
		Node: raftfsm.Config{
			DataDir:         c.Dir,
			NodeID:          cmp.Or(id.NodeID, firstNodeID),
			RaftAddr:        inprocess.Addr,
			Events:          eventBufferSize,
			TaskIDsFromOne:  c.forTest,
			Memory:          raftfsm.MemoryConfig{Limit: uint64(limit)},
			SupportedLevel:  c.supportedLevel,
			MaxFeatureLevel: uint32(min(c.MaxFeatureLevel, math.MaxInt32)),
		},
		API: rpc.Config{
			APIAddr:      cmp.Or(c.APIAddr, inprocess.Addr),
			HTTPAddr:     cmp.Or(c.HTTPAddr, inprocess.Addr),
			MemoryLimit:  limit,
			Surroundings: c.securityReport,
			Reword:       fieldNames,
		},
		Membership:    server.MembershipConfig{BootstrapExpect: 1},
		Version:       version,
		Socket:        !c.forTest,
		RequireSocket: c.Join,
		Logger:        c.newLogger(),
		Insecure:      c.Insecure,
	}

	if err := c.configureSecurity(&config); err != nil {
		return config, err
	}
	if c.BackupTo == nil {
		return config, nil
	}

	c.addBackups(&config)

	// A new server fails at once if its backup destination does not work. A server that already has
	// data must start even then, so its destination is not tested.
	if exists {
		return config, nil
	}
	return config, c.BackupTo.Probe(ctx)
}

// addBackups configures daily backups and log archiving to c.BackupTo.
func (c settings) addBackups(config *server.Config) {
	config.Node.Archive = &raftfsm.ArchiveConfig{
		Bucket:  c.BackupTo,
		Options: c.BackupOptions,
		Version: version,
	}
	config.Backups = &backup.Schedule{
		To:      c.BackupTo,
		Archive: c.BackupOptions,
		Every:   day,
		Policy:  backup.Policy{Daily: 7, Weekly: 8, Moments: 7 * day},
	}
}

func (c settings) newLogger() *slog.Logger {
	warnings := slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})
	given := cmp.Or(c.Logger, slog.New(warnings))
	return slog.New(fieldNameHandler{given.Handler()})
}

// configureSecurity loads the credentials, or checks that the ports need none.
func (c settings) configureSecurity(config *server.Config) error {
	for _, listener := range c.securityReport().GetListeners() {
		if _, _, err := net.SplitHostPort(listener.GetAddress()); err != nil {
			return err
		}
		if listener.GetReachable() && c.CredentialsDir == "" && !c.Insecure {
			return fmt.Errorf(
				"%s is not a loopback address: set CredentialsDir, or Insecure on a trusted network",
				listener.GetAddress())
		}
	}

	if c.CredentialsDir == "" {
		return nil
	}
	path := func(name string) string { return filepath.Join(c.CredentialsDir, name) }
	files, certErr := cert.OpenMember(cert.Config{
		Cert: path("tls.crt"),
		Key:  path("tls.key"),
		CA:   path("ca.crt"),
	})
	bootstrap, tokenErr := access.ReadBootstrap(path("token"))

	// The program's own client needs a token, but the token file may contain only hashes of tokens.
	// The program therefore gets a new token, which is accepted beside the file's and is never
	// stored.
	bootstrap.Token, _ = access.NewToken()
	bootstrap.Hashes = append(bootstrap.Hashes, access.HashOf(bootstrap.Token))

	config.Security = &cert.Security{Files: files}
	config.API.Bootstrap = bootstrap
	return errors.Join(certErr, tokenErr)
}

// securityReport describes the ports and the backups for 'rowlock doctor security'.
func (c settings) securityReport() *rowlockv1.GetSecurityResponse {
	report := &rowlockv1.GetSecurityResponse{}
	listeners := []*rowlockv1.Listener{
		{Port: "api", Address: c.APIAddr},
		{Port: "http", Address: c.HTTPAddr},
	}
	for _, listener := range listeners {
		if listener.Address != "" {
			listener.Reachable = server.Reachable(listener.Address)
			report.Listeners = append(report.Listeners, listener)
		}
	}

	if c.BackupTo != nil {
		encrypted := len(c.BackupOptions.Recipients) > 0
		report.Copies = []*rowlockv1.StoredCopy{{Kind: "backups", Encrypted: encrypted}}
	}
	return report
}
