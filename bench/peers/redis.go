package main

import (
	"context"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"github.com/hibiken/asynq"
)

// startRedis starts a Redis that fsyncs every write, and waits until it responds.
func startRedis(ctx context.Context, h *host) (addr, version string, err error) {
	program, err := h.program("redis-server", "apt-get install redis-server, or conda-forge's redis-server")
	if err != nil {
		return "", "", err
	}
	ports, err := h.ports(1)
	if err != nil {
		return "", "", err
	}
	cmd := exec.Command(program, "--bind", "127.0.0.1", "--port", strconv.Itoa(ports[0]), "--dir", h.dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "")
	if c := h.credentials; c != nil {
		cmd.Args = append(cmd.Args, "--port", "0", "--tls-port", strconv.Itoa(ports[0]),
			"--tls-cert-file", c.certFile, "--tls-key-file", c.keyFile, "--tls-auth-clients", "no", "--requirepass", c.secret)
	}
	if err := h.run(cmd, syscall.SIGKILL); err != nil {
		return "", "", err
	}
	client := asynq.NewClient(redisOptions(address(ports[0]), h.credentials))
	defer func() { _ = client.Close() }()
	if err := h.await(ctx, func(context.Context) error { return client.Ping() }); err != nil {
		return "", "", err
	}
	_, release, _ := strings.Cut(output(ctx, program, "--version"), "v=")
	release, _, _ = strings.Cut(release, " ")
	return address(ports[0]), "Redis " + release, nil
}

func redisOptions(addr string, c *credentials) asynq.RedisClientOpt {
	if c == nil {
		return asynq.RedisClientOpt{Addr: addr}
	}
	return asynq.RedisClientOpt{Addr: addr, Password: c.secret, TLSConfig: c.tls()}
}
