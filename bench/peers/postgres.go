package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/jackc/pgx/v5"
)

// servePostgres starts a new PostgreSQL, which fsyncs every commit. The user bench needs no password.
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
	cmd.Dir = data
	if err := unprivileged(cmd, data); err != nil {
		return "", "", err
	}
	if err := h.run(cmd, syscall.SIGQUIT); err != nil { // it lets go of shared memory
		return "", "", err
	}
	addr = address(ports[0])
	err = h.await(ctx, func(ctx context.Context) error {
		conn, err := pgx.Connect(ctx, "postgres://bench@"+addr+"/postgres")
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }() // it has written nothing
		return conn.QueryRow(ctx, "SHOW server_version").Scan(&version)
	})
	return addr, "PostgreSQL " + version, err
}
