package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"

	grpccredentials "google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/worker"
)

// rowlock is a Rowlock cluster of one or more members.
type rowlock struct {
	program     string
	release     string
	httpAddr    string // the HTTP address of the first member
	client      *client.Client
	addrs       []string
	credentials *credentials
	cluster     *cluster.Cluster
}

func rowlockPeer(members int) peer {
	return peer{
		name: "Rowlock" + membersSuffix(members), members: members, settings: "defaults", tls: members == 1, http: members == 1,
		start: func(ctx context.Context, h *host) (system, error) { return startRowlock(ctx, h, members) },
	}
}

// membersSuffix returns the suffix that distinguishes the name of a cluster from that of a single server.
func membersSuffix(n int) string {
	if n == 1 {
		return ""
	}
	return fmt.Sprintf(", %d members", n)
}

func startRowlock(ctx context.Context, h *host, members int) (system, error) {
	program, err := h.program("rowlock", "make build")
	if err != nil {
		return nil, err
	}
	if h.cluster, err = cluster.New(program, h.dir, members, "--advertise-host", loopback); err != nil {
		return nil, err
	}
	h.cluster.Timeout = readyTime
	h.cluster.Flags = append(h.cluster.Flags, h.tuning.args...)
	if h.pprof {
		h.cluster.Flags = append(h.cluster.Flags, "--pprof")
	}
	h.cluster.Customize = func(_ int, cmd *cluster.Command) {
		cmd.Env = append(cmd.Env, h.tuning.env...)
		cmd.Path, cmd.Args = h.cgroup.wrap(cmd.Path, cmd.Args)
	}
	if c := h.credentials; c != nil {
		h.cluster.Flags = append(h.cluster.Flags,
			"--tls-cert", c.certFile, "--tls-key", c.keyFile, "--tls-ca", c.caFile, "--bootstrap-token-file", c.secretFile)
	}
	for _, m := range h.cluster.Members {
		if m.Raft, err = h.memberAddress(int(netip.MustParseAddrPort(m.Raft).Port())); err != nil {
			return nil, err
		}
	}
	if err := h.cluster.Start(ctx); err != nil {
		return nil, err
	}
	s := &rowlock{program: program, addrs: h.cluster.Addrs(), httpAddr: h.cluster.Members[0].HTTP, credentials: h.credentials, cluster: h.cluster}
	c, err := s.newClient()
	if err != nil {
		return nil, err
	}
	s.client = c
	err = h.await(ctx, func(ctx context.Context) error {
		status, err := c.Status(ctx)
		if err != nil {
			return err
		}
		if status.LeaderID == "" {
			return errors.New("no leader yet")
		}
		s.release = status.Version
		return nil
	})
	if err != nil {
		c.Close()
		return nil, err
	}
	return s, nil
}

func (s *rowlock) newClient() (*client.Client, error) {
	config := client.Config{Addrs: s.addrs, Name: "peers", Logger: silent()}
	if c := s.credentials; c != nil {
		config.TransportCredentials = grpccredentials.NewTLS(c.tls())
		config.CallCredentials = client.Token(func() (string, error) { return c.secret, nil }, false)
	}
	return client.New(config)
}

func (s *rowlock) version() string                       { return s.release }
func (s *rowlock) declare(context.Context, string) error { return nil }
func (s *rowlock) close()                                { s.client.Close() }
func (s *rowlock) produce(_ context.Context, queue string) (producer, error) {
	return &rowlockProducer{client: s.client, queue: client.Queue(queue)}, nil
}

func (s *rowlock) connect(_ context.Context, queue string) (producer, error) {
	c, err := s.newClient()
	return &rowlockProducer{client: c, queue: client.Queue(queue), own: true}, err
}

func (s *rowlock) work(ctx context.Context, queue string, handle func(string)) error {
	w, err := worker.New(s.client, worker.Config{Queues: map[string]int{queue: 1}, Concurrency: workers, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	w.HandleFunc(worker.AnyKind, func(_ context.Context, t *worker.RawTask) error {
		handle(strings.Trim(string(t.Payload), `"`)) // a payload sent over HTTP is a JSON string
		return nil
	})
	if err := w.Run(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// rowlockProducer uses the Go client, which combines the concurrent requests of its callers.
type rowlockProducer struct {
	client *client.Client
	queue  client.Option
	own    bool // the client is not shared
}

func (p *rowlockProducer) one(ctx context.Context, payload string) error {
	_, err := p.client.Enqueue(ctx, client.Raw("bench", []byte(payload)), p.queue)
	return err
}

func (p *rowlockProducer) many(ctx context.Context, payloads []string) error {
	tasks := make([]client.NewTask, len(payloads))
	options := []client.Option{p.queue}
	for i, payload := range payloads {
		tasks[i] = client.NewTask{Args: client.Raw("bench", []byte(payload)), Options: options}
	}
	_, err := p.client.EnqueueMany(ctx, tasks)
	return err
}

func (p *rowlockProducer) close() {
	if p.own {
		p.client.Close()
	}
}
