package main

import (
	"context"
	"fmt"
	"time"

	"github.com/hibiken/asynq"
)

// asynqCheck is how often workers poll an empty queue. The default is one second.
const asynqCheck = 5 * time.Millisecond

// asynqRedis is asynq with a dedicated Redis server.
type asynqRedis struct {
	release     string
	addr        string
	credentials *credentials
	client      *asynq.Client
}

func asynqPeer() peer {
	return peer{
		name: "asynq + Redis", members: 1, tls: true,
		settings: "`appendonly yes`, `appendfsync always`, no snapshots; workers poll an empty queue every 5 ms (`TaskCheckInterval`)",
		start:    startAsynq,
	}
}

func startAsynq(ctx context.Context, h *host) (system, error) {
	addr, redis, err := startRedis(ctx, h)
	if err != nil {
		return nil, err
	}
	s := &asynqRedis{addr: addr, credentials: h.credentials}
	s.client = asynq.NewClient(redisOptions(addr, h.credentials))
	s.release = fmt.Sprintf("asynq %s, %s", moduleVersion("github.com/hibiken/asynq"), redis)
	return s, nil
}

func (s *asynqRedis) version() string                       { return s.release }
func (s *asynqRedis) declare(context.Context, string) error { return nil }
func (s *asynqRedis) close()                                { _ = s.client.Close() }

func (s *asynqRedis) produce(_ context.Context, queue string) (producer, error) {
	return &asynqProducer{client: s.client, queue: asynq.Queue(queue)}, nil
}

func (s *asynqRedis) connect(_ context.Context, queue string) (producer, error) {
	return &asynqProducer{client: asynq.NewClient(redisOptions(s.addr, s.credentials)), queue: asynq.Queue(queue), own: true}, nil
}

func (s *asynqRedis) work(ctx context.Context, queue string, handle func(string)) error {
	server := asynq.NewServer(redisOptions(s.addr, s.credentials), asynq.Config{
		Concurrency: workers, Queues: map[string]int{queue: 1}, TaskCheckInterval: asynqCheck, LogLevel: asynq.FatalLevel,
	})
	err := server.Start(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		handle(string(t.Payload()))
		return nil
	}))
	if err != nil {
		return err
	}
	<-ctx.Done()
	server.Shutdown()
	return nil
}

type asynqProducer struct {
	client *asynq.Client
	queue  asynq.Option
	own    bool // the client is not shared
}

func (p *asynqProducer) one(ctx context.Context, payload string) error {
	_, err := p.client.EnqueueContext(ctx, asynq.NewTask("bench", []byte(payload)), p.queue)
	return err
}

func (p *asynqProducer) many(context.Context, []string) error { return errNoBatches }

func (p *asynqProducer) close() {
	if p.own {
		_ = p.client.Close()
	}
}
