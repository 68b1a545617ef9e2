package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbitPrefetch limits a consumer's unacknowledged tasks. RabbitMQ's documentation recommends 100 to 300.
const rabbitPrefetch = 300

// rabbit is one RabbitMQ server with quorum queues.
type rabbit struct {
	release, addr         string
	credentials           *credentials
	publishing, consuming *amqp.Connection // separate, as recommended, because flow control blocks a publishing connection
}

func rabbitPeer() peer {
	return peer{
		name: "RabbitMQ", members: 1, settings: "a quorum queue, publisher confirms, prefetch of 300; batches are confirmed together",
		tls: true, start: startRabbit,
	}
}

func startRabbit(ctx context.Context, h *host) (system, error) {
	const install, debian = "apt-get install rabbitmq-server, or conda-forge's rabbitmq-server", "/usr/lib/rabbitmq/bin"
	program, err := h.program("rabbitmq-server", install, debian)
	if err != nil {
		return nil, err
	}
	epmd, err := h.program("epmd", install, filepath.Join(filepath.Dir(program), "..", "lib", "erlang", "erts-*", "bin"), "/usr/lib/erlang/erts-*/bin")
	if err != nil {
		return nil, err
	}
	ports, err := h.ports(3)
	if err != nil {
		return nil, err
	}
	config := filepath.Join(h.dir, "rabbitmq.conf")
	s := &rabbit{addr: address(ports[0]), credentials: h.credentials}
	settings := []string{"listeners.tcp.default = " + s.addr}
	if c := h.credentials; c != nil {
		settings = []string{
			"listeners.tcp = none", "listeners.ssl.default = " + s.addr, "default_user = bench", "default_pass = " + c.secret,
			"ssl_options.cacertfile = " + c.caFile, "ssl_options.certfile = " + c.certFile, "ssl_options.keyfile = " + c.keyFile,
			"ssl_options.verify = verify_none", "ssl_options.fail_if_no_peer_cert = false",
		}
	}
	if err := os.WriteFile(config, []byte(strings.Join(settings, "\n")+"\n"), 0o600); err != nil {
		return nil, err
	}
	// Start Erlang's port mapper (epmd) explicitly. Otherwise the server would start it as a daemon that outlives the benchmark.
	env := append(os.Environ(), "ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprint("ERL_EPMD_PORT=", ports[1]), "HOME="+h.dir,
		"PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	portMapper := exec.Command(epmd)
	portMapper.Env = env
	if err := h.run(portMapper, syscall.SIGKILL); err != nil {
		return nil, err
	}
	cmd := exec.Command(program)
	cmd.Env = append(env, "RABBITMQ_NODENAME=peers@localhost", fmt.Sprint("RABBITMQ_DIST_PORT=", ports[2]),
		"RABBITMQ_CONF_ENV_FILE=/dev/null", "RABBITMQ_CONFIG_FILE="+config, "RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(h.dir, "plugins"),
		"RABBITMQ_MNESIA_BASE="+filepath.Join(h.dir, "data"), "RABBITMQ_LOG_BASE="+filepath.Join(h.dir, "log"),
		"RABBITMQ_PID_FILE="+filepath.Join(h.dir, "pid"), "RABBITMQ_GENERATED_CONFIG_DIR="+filepath.Join(h.dir, "config"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}")
	if err := h.run(cmd, syscall.SIGKILL); err != nil {
		return nil, err
	}
	err = h.await(ctx, func(context.Context) error {
		s.publishing, err = s.dial()
		return err
	})
	if err != nil {
		return nil, err
	}
	s.release = fmt.Sprint(s.publishing.Properties["version"])
	if s.consuming, err = s.dial(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *rabbit) dial() (*amqp.Connection, error) {
	if c := s.credentials; c != nil {
		return amqp.DialTLS(fmt.Sprintf("amqps://%s@%s", url.UserPassword("bench", c.secret), s.addr), c.tls())
	}
	return amqp.Dial("amqp://guest:guest@" + s.addr)
}

func (s *rabbit) version() string { return s.release }

func (s *rabbit) close() {
	for _, c := range []*amqp.Connection{s.publishing, s.consuming} {
		if c != nil {
			_ = c.Close() // the server is discarded anyway
		}
	}
}

func (s *rabbit) declare(_ context.Context, queue string) error {
	channel, err := s.publishing.Channel()
	if err != nil {
		return err
	}
	defer func() { _ = channel.Close() }() // the server is discarded anyway
	_, err = channel.QueueDeclare(queue, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	return err
}

func (s *rabbit) produce(_ context.Context, queue string) (producer, error) {
	channel, err := s.publishing.Channel()
	if err != nil {
		return nil, err
	}
	return &rabbitProducer{channel: channel, queue: queue}, channel.Confirm(false)
}

func (s *rabbit) connect(_ context.Context, queue string) (producer, error) {
	conn, err := s.dial()
	if err != nil {
		return nil, err
	}
	channel, err := conn.Channel()
	if err == nil {
		err = channel.Confirm(false)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &rabbitProducer{channel: channel, queue: queue, own: conn}, nil
}

func (s *rabbit) work(ctx context.Context, queue string, handle func(string)) error {
	channel, err := s.consuming.Channel()
	if err != nil {
		return err
	}
	defer func() { _ = channel.Close() }() // the server is discarded anyway
	if err := channel.Qos(rabbitPrefetch, 0, false); err != nil {
		return err
	}
	tasks, err := channel.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for {
		select {
		case task, ok := <-tasks:
			if !ok {
				return errors.New("the server closed the channel")
			}
			handle(string(task.Body))
			if err := task.Ack(false); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

type rabbitProducer struct {
	channel *amqp.Channel
	queue   string
	own     *amqp.Connection // nil if the connection is shared
}

func (p *rabbitProducer) send(ctx context.Context, payload string) (*amqp.DeferredConfirmation, error) {
	return p.channel.PublishWithDeferredConfirmWithContext(ctx, "", p.queue, true, false,
		amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(payload)})
}

func (p *rabbitProducer) one(ctx context.Context, payload string) error {
	return p.many(ctx, []string{payload})
}

func (p *rabbitProducer) many(ctx context.Context, payloads []string) error {
	sent := make([]*amqp.DeferredConfirmation, len(payloads))
	for i, payload := range payloads {
		var err error
		if sent[i], err = p.send(ctx, payload); err != nil {
			return err
		}
	}
	for _, s := range sent {
		confirmed, err := s.WaitContext(ctx)
		if err != nil {
			return err
		}
		if !confirmed {
			return errors.New("the server refused a task")
		}
	}
	return nil
}

func (p *rabbitProducer) close() {
	_ = p.channel.Close()
	if p.own != nil {
		_ = p.own.Close()
	}
}
