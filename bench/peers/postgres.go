package main

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/jackc/pgx/v5"
)

// servePostgres starts a new PostgreSQL, which fsyncs every commit. The user bench needs a password only if the host has credentials.
func servePostgres(ctx context.Context, h *host) (addr, version string, err error) {
	const install, debian = "apt-get install postgresql, or conda-forge's postgresql", "/usr/lib/postgresql/*/bin"
	initdb, err := h.program("initdb", install, debian)
	if err != nil {
		return "", "", err
	}
	program := filepath.Join(filepath.Dir(initdb), "postgres")
	data := filepath.Join(h.dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		return "", "", err
	}
	create := exec.CommandContext(ctx, initdb, "-D", data, "-U", "bench", "-A", "trust", "-E", "UTF8", "--locale", "C")
	create.Dir = data
	var settings []string
	if h.credentials != nil {
		dir, err := postgresCredentials(h)
		if err != nil {
			return "", "", err
		}
		create.Args = append(create.Args, "--auth-host", "scram-sha-256", "--pwfile", filepath.Join(dir, "secret"))
		settings = []string{"-c", "ssl=on", "-c", "ssl_cert_file=" + filepath.Join(dir, "tls.crt"),
			"-c", "ssl_key_file=" + filepath.Join(dir, "tls.key")}
	}
	if err := unprivileged(create, data); err != nil {
		return "", "", err
	}
	if out, err := create.CombinedOutput(); err != nil {
		return "", "", fmt.Errorf("initdb: %w: %s", err, out)
	}
	ports, err := h.ports(1)
	if err != nil {
		return "", "", err
	}
	cmd := exec.Command(program, "-D", data, "-p", fmt.Sprint(ports[0]), "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=",
		"-c", "shared_buffers=1GB", "-c", "max_wal_size=8GB", "-c", "max_connections=200")
	cmd.Args, cmd.Dir = append(cmd.Args, settings...), data
	if err := unprivileged(cmd, data); err != nil {
		return "", "", err
	}
	if err := h.run(cmd, syscall.SIGQUIT); err != nil { // SIGQUIT lets it release its shared memory
		return "", "", err
	}
	addr = address(ports[0])
	err = h.await(ctx, func(ctx context.Context) error {
		conn, err := pgx.Connect(ctx, postgresURL(addr, h.credentials))
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }() // the connection wrote nothing
		return conn.QueryRow(ctx, "SHOW server_version").Scan(&version)
	})
	return addr, "PostgreSQL " + version, err
}

// postgresCredentials copies the host's credentials to a directory of the user that PostgreSQL runs as, which must own its key.
func postgresCredentials(h *host) (dir string, err error) {
	dir = filepath.Join(h.dir, "credentials")
	if err := os.Mkdir(dir, 0o711); err != nil {
		return "", err
	}
	for _, file := range []string{h.credentials.certFile, h.credentials.keyFile, h.credentials.secretFile} {
		text, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		copied := filepath.Join(dir, filepath.Base(file))
		if err := os.WriteFile(copied, text, 0o600); err != nil {
			return "", err
		}
		if err := unprivileged(&exec.Cmd{}, copied); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// postgresURL returns a connection URL that has a query string, so that callers can append parameters with "&".
func postgresURL(addr string, c *credentials) string {
	if c == nil {
		return "postgres://bench@" + addr + "/postgres?sslmode=disable"
	}
	return fmt.Sprintf("postgres://%s@%s/postgres?sslmode=verify-full&sslrootcert=%s",
		url.UserPassword("bench", c.secret), addr, url.QueryEscape(c.caFile))
}
