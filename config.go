package rowlock

import (
	"log/slog"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// Config configures a Server. Only Dir is required.
type Config struct {
	// Dir is the data directory. It is created if necessary.
	Dir string

	// Join lets any number of processes on one machine open Dir. One hosts the server and the others
	// use it. When the host stops, one of the others takes over with its own Config, and their
	// clients, workers and dashboards keep working.
	Join bool

	// MaxFeatureLevel keeps the directory's feature level from rising above it, so that an upgrade
	// can be rolled back. By default, the server raises the level to the highest that it supports,
	// and older versions then refuse the directory.
	MaxFeatureLevel int

	// MemoryLimit is the server's share of the heap, in bytes. New tasks are refused when the backlog
	// needs about a third of it. The program's own memory does not count. The default is 256 MiB, and
	// the minimum 64 MiB.
	MemoryLimit int64

	// APIAddr is a host:port to listen on for the command line and for Go workers in other processes.
	// HTTPAddr is one for the HTTP API, which the Python and TypeScript SDKs use, and the dashboard.
	// An empty address opens no port.
	APIAddr, HTTPAddr string

	// CredentialsDir holds the files tls.crt, tls.key, ca.crt and token, which enable TLS and tokens
	// on both ports.
	CredentialsDir string

	// Insecure allows addresses other than loopback without CredentialsDir. Anyone who can reach them
	// has full access.
	Insecure bool

	// BackupDir receives a verified backup every day and the log every five seconds. It keeps 7 daily
	// and 8 weekly backups. By default, there are no backups.
	BackupDir string

	// BackupTo replaces BackupDir with a destination from
	// [github.com/rowlock/rowlock/store/bucket.Open], which links the S3 client.
	BackupTo bucket.Bucket

	// BackupOptions encrypt and sign the backups and the archived log.
	BackupOptions archive.Options

	// Client configures [Server.Client], for example with a codec or middleware. Its addresses and
	// credentials are ignored.
	Client client.Config

	// Logger receives the server's log. By default, warnings and errors go to standard error.
	Logger *slog.Logger
}
