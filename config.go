package rowlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/rowlock/rowlock/store/archive"
)

// version is written by 'make version'.
const version = "0.6.0"

const (
	// firstNodeID names the member in a new directory.
	firstNodeID        = "n1"
	defaultMemoryLimit = 256 << 20
	// events is the size of the buffer for watchers, which takes 3 MiB.
	events = 1 << 16
	day    = 24 * time.Hour
)

// Config configures a Server. Only Dir is required.
type Config struct {
	// Dir is the data directory. It is created if necessary.
	Dir string
	// MemoryLimit is the server's share of the heap, in bytes. New tasks are refused when the backlog needs about a third of it. The
	// program's own memory does not count. The default is 256 MiB, and the minimum 64 MiB.
	MemoryLimit int64

	// APIAddr is a host:port to listen on for the command line and for Go workers in other processes. HTTPAddr is one for the HTTP API,
	// which the Python and TypeScript SDKs use, and the dashboard. An empty address opens no port.
	APIAddr, HTTPAddr string
	// CredentialsDir holds the files tls.crt, tls.key, ca.crt and token, which enable TLS and tokens on both ports.
	CredentialsDir string
	// Insecure allows addresses other than loopback without CredentialsDir. Anyone who can reach them has full access.
	Insecure bool

	// BackupDir receives a verified backup every day and the log every five seconds. It keeps 7 daily and 8 weekly backups. By default,
	// there are no backups.
	BackupDir string
	// BackupTo replaces BackupDir with a destination from [github.com/rowlock/rowlock/store/bucket.Open], which links the S3 client.
	BackupTo bucket.Bucket
	// BackupOptions encrypt and sign the backups and the archived log.
	BackupOptions archive.Options

	// Client configures [Server.Client], for example with a codec or middleware. Its addresses and credentials are ignored.
	Client client.Config
	// Logger receives the server's log. By default, warnings and errors go to standard error.
	Logger *slog.Logger
}

// member returns the configuration of a single server without a Raft port that leaves the Go runtime unchanged.
func (c Config) member(ctx context.Context) (m server.Config, err error) {
	limit := cmp.Or(c.MemoryLimit, defaultMemoryLimit)
	switch {
	case c.Dir == "":
		return m, errors.New("no data directory given: set Config.Dir")
	case limit < raftfsm.MinMemoryLimit:
		return m, fmt.Errorf("the MemoryLimit is %d bytes, want at least 64 MiB", limit)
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
			DataDir: c.Dir, NodeID: cmp.Or(id.NodeID, firstNodeID), RaftAddr: inprocess.Addr, Events: events,
			Memory: raftfsm.MemoryConfig{Limit: uint64(limit)},
		},
		API: rpc.Config{
			APIAddr: cmp.Or(c.APIAddr, inprocess.Addr), HTTPAddr: cmp.Or(c.HTTPAddr, inprocess.Addr), MemoryLimit: limit,
			Surroundings: c.securityReport,
		},
		Membership: server.MembershipConfig{BootstrapExpect: 1}, Version: version,
		Logger: cmp.Or(c.Logger, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))),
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

// secure loads the credentials, or checks that the ports need none.
func (c Config) secure(m *server.Config) error {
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
func (c Config) securityReport() *rowlockv1.GetSecurityResponse {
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
