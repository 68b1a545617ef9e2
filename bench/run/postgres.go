package main

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/rowlock/rowlock/internal/test/process"
)

// nobody is the user and group as which root runs PostgreSQL, which refuses to run as root.
const nobody = 65534

// withPostgres runs PostgreSQL in a new subdirectory of parent while it calls use.
func withPostgres(ctx context.Context, parent string, use func(url string) error) (err error) {
	dir, err := os.MkdirTemp(parent, "rowlock-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	ports, err := process.Reserve(1)
	if err != nil {
		return err
	}
	defer ports.Release()
	postgres, err := startPostgres(ctx, dir, ports.Addrs[0])
	if err != nil {
		return err
	}
	defer func() {
		_ = postgres.Signal(syscall.SIGQUIT) // lets it release its shared memory; it may have exited
		<-postgres.Exited()
	}()
	err = whileRunning(ctx, postgres, func() (bool, error) {
		return strings.Contains(postgres.Stderr.String(), "ready to accept connections"), nil
	})
	if err != nil {
		return err
	}
	return use("postgres://bench@" + ports.Addrs[0] + "/postgres")
}

// startPostgres creates a database in dir and starts its server, which fsyncs every commit.
func startPostgres(ctx context.Context, dir, addr string) (*process.Process, error) {
	options := process.Options{Dir: dir}
	if os.Getuid() == 0 {
		if err := os.Chown(dir, nobody, nobody); err != nil {
			return nil, err
		}
		options.Change = func(cmd *exec.Cmd) { cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody} }
	}
	var bin string // empty for programs in PATH
	if debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(debian) > 0 {
		bin = filepath.Dir(debian[0])
	}

	options.Args = []string{"-D", "data", "-U", "bench", "-A", "trust", "-E", "UTF8", "--locale", "C"}
	if _, err := outputOf(ctx, filepath.Join(bin, "initdb"), options); err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(addr)
	options.Args = []string{"-D", "data", "-h", host, "-p", port, "-k", ""}
	return process.Start(filepath.Join(bin, "postgres"), options)
}
