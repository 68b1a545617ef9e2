package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// server is a single Rowlock process with a client. All its files are under dir, and its data directory is dir/data.
type server struct {
	dir    string
	node   *process.Node
	client *client.Client
}

// startServer starts a cluster of one member in the subdirectory name.
func (w *workspace) startServer(ctx context.Context, name string, flags ...string) (*server, error) {
	return w.start(ctx, name, append([]string{"server", "--node-id", "bench", "--bootstrap-expect", "1"}, flags...)...)
}

// start runs `rowlock server` or `rowlock dev` in the subdirectory name, and waits until it is ready.
func (w *workspace) start(ctx context.Context, name string, args ...string) (s *server, err error) {
	s = &server{dir: filepath.Join(w.dir, name)}
	args = append(args, "--log-format", "json", "--data-dir", filepath.Join(s.dir, "data"))
	program := w.binary
	if w.cgroup != "" {
		program = "sh"
		args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, w.cgroup, w.binary}, args...)
	}
	if s.node, err = process.StartNode(ctx, program, nil, args...); err != nil {
		return nil, err
	}
	s.client, err = client.New(client.Config{Addrs: []string{s.node.API}, Name: "bench", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, errors.Join(err, s.node.Kill())
	}
	return s, nil
}

// close kills the server and removes its files.
func (s *server) close() error {
	return errors.Join(s.client.Close(), s.node.Kill(), os.RemoveAll(s.dir))
}

// stop stops the server in an orderly way, and keeps its files.
func (s *server) stop(ctx context.Context) error {
	err := errors.Join(s.client.Close(), s.node.Signal(syscall.SIGTERM))
	_, waitErr := s.node.Wait(ctx)
	return errors.Join(err, waitErr, s.node.Kill())
}

// startRedisServer starts a Redis that fsyncs every write, in a new subdirectory of parent.
func startRedisServer(ctx context.Context, parent string) (redis *process.Process, addr string, err error) {
	dir, err := os.MkdirTemp(parent, "redis-")
	if err != nil {
		return nil, "", err
	}
	ports, err := process.Reserve(1)
	if err != nil {
		return nil, "", err
	}
	defer ports.Release()
	host, port, _ := net.SplitHostPort(ports.Addrs[0])
	args := []string{"--bind", host, "--port", port, "--dir", dir, "--appendonly", "yes", "--appendfsync", "always", "--save", ""}
	redis, err = process.Start("redis-server", process.Options{Args: args})
	if err != nil {
		return nil, "", err
	}
	err = cluster.Until(ctx, cluster.DefaultTimeout, func(context.Context) (bool, error) {
		log := redis.Stdout.String()
		return strings.Contains(log, "Ready to accept connections"), fmt.Errorf("redis-server is not ready: %s", log)
	})
	if err != nil {
		return nil, "", errors.Join(err, redis.Kill())
	}
	return redis, ports.Addrs[0], nil
}

// awaitFeatureLevel waits until a new cluster has raised its feature level, which takes about a second. Early elections and durable
// steps are unavailable until then.
func awaitFeatureLevel(ctx context.Context, c *client.Client) error {
	return cluster.Until(ctx, cluster.DefaultTimeout, func(ctx context.Context) (bool, error) {
		s, err := c.Status(ctx)
		if err != nil {
			return false, err
		}
		return s.FeatureLevel >= s.SupportedLevel, fmt.Errorf("the feature level is %d, want %d", s.FeatureLevel, s.SupportedLevel)
	})
}
