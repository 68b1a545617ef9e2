package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/process"
)

// system is a column of the scheduling table: Rowlock with the workers of one SDK, or BullMQ.
type system string

const (
	goSDK         system = "Go"
	pythonSDK     system = "Python"
	typeScriptSDK system = "TypeScript"
	bullMQ        system = "BullMQ"
)

var systems = []system{goSDK, pythonSDK, typeScriptSDK, bullMQ}

// scripts is the directory of the Python and Node.js programs, relative to the repository.
const scripts = "bench/peers/sdks/"

func (c *scheduling) workerCommand(s system, slots int) []string {
	switch s {
	case goSDK:
		return []string{os.Args[0], "nap-worker"}
	case pythonSDK:
		return []string{c.python, "-m", "rowlock", "worker", "nap_rowlock", "--concurrency", strconv.Itoa(slots)}
	case typeScriptSDK:
		return []string{"node", scripts + "nap_rowlock.mjs"}
	default:
		return []string{"node", scripts + "nap_bullmq.mjs"}
	}
}

// broker is a running server with a producer.
type broker interface {
	// environment returns the variables with which a worker finds the server.
	environment() []string
	// workers returns the number of connected workers.
	workers(ctx context.Context) (int, error)
	// enqueue sends tasks together. Only Rowlock supports options.
	enqueue(ctx context.Context, tasks []nap, delay time.Duration, options []client.Option) error
	// enqueueCalls sends tasks together, with Rowlock's default backoff.
	enqueueCalls(ctx context.Context, tasks []call, attempts int) error
	// deadLetters returns the number of tasks that will not be retried again.
	deadLetters(ctx context.Context) (int, error)
	close() error
}

func (c *scheduling) startBroker(ctx context.Context, s system) (broker, error) {
	if s == bullMQ {
		return startRedis(ctx, c.dir)
	}
	server, err := c.startServer(ctx, "server")
	return rowlockBroker{server}, err
}

type rowlockBroker struct{ *server }

func (b rowlockBroker) environment() []string {
	return []string{
		"ROWLOCK_ADDR=" + b.node.API,
		"ROWLOCK_URL=http://" + b.node.HTTP,
		"PYTHONPATH=sdk/python:" + scripts,
		"PYTHONDONTWRITEBYTECODE=", // or every worker would compile the SDK
	}
}

func (b rowlockBroker) workers(ctx context.Context) (int, error) {
	list, err := b.client.Workers(ctx)
	return len(list), err
}

func (b rowlockBroker) enqueue(ctx context.Context, tasks []nap, delay time.Duration, options []client.Option) error {
	options = append(options, client.Delay(delay))
	var list []client.NewTask
	for _, t := range tasks {
		list = append(list, client.NewTask{Args: t, Options: options})
	}
	_, err := b.client.EnqueueMany(ctx, list)
	return err
}

func (b rowlockBroker) enqueueCalls(ctx context.Context, tasks []call, attempts int) error {
	options := []client.Option{client.MaxAttempts(attempts)}
	var list []client.NewTask
	for _, task := range tasks {
		list = append(list, client.NewTask{Args: task, Options: options})
	}
	_, err := b.client.EnqueueMany(ctx, list)
	return err
}

func (b rowlockBroker) deadLetters(ctx context.Context) (int, error) {
	info, err := b.client.Queues().Get(ctx, "default")
	if err != nil {
		return 0, err
	}
	return int(info.DeadLetter), nil
}

// redisBroker is a Redis that fsyncs every write, with a BullMQ producer.
type redisBroker struct {
	addr     string
	redis    *process.Process
	producer *driver
}

func startRedis(ctx context.Context, parent string) (broker, error) {
	redis, addr, err := startRedisServer(ctx, parent)
	if err != nil {
		return nil, err
	}
	producer, err := startDriver([]string{"node", scripts + "nap_bullmq_producer.mjs"}, []string{addr})
	if err != nil {
		return nil, errors.Join(err, redis.Kill())
	}
	return redisBroker{addr, redis, producer}, nil
}

func (b redisBroker) environment() []string { return []string{"BENCH_ADDR=" + b.addr} }

func (b redisBroker) workers(context.Context) (int, error) {
	result, err := b.producer.do(map[string]any{"do": "workers"})
	return result.Workers, err
}

func (b redisBroker) enqueue(_ context.Context, tasks []nap, delay time.Duration, _ []client.Option) error {
	_, err := b.producer.do(map[string]any{"do": "enqueue", "tasks": tasks, "delay": delay.Milliseconds()})
	return err
}

func (b redisBroker) enqueueCalls(_ context.Context, tasks []call, attempts int) error {
	_, err := b.producer.do(map[string]any{"do": "enqueueCalls", "tasks": tasks, "attempts": attempts})
	return err
}

func (b redisBroker) deadLetters(context.Context) (int, error) {
	result, err := b.producer.do(map[string]any{"do": "failed"})
	return result.Failed, err
}

func (b redisBroker) close() error { return errors.Join(b.producer.Close(), b.redis.Kill()) }
