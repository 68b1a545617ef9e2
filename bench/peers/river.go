package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

const (
	// riverWorkers and riverCooldown are the values in River's own benchmark.
	riverWorkers  = 2000
	riverCooldown = 2 * time.Millisecond
	riverStop     = 10 * time.Second
)

// riverPostgres is River with a dedicated PostgreSQL server.
type riverPostgres struct {
	release, addr string
	credentials   *credentials
	pool          *pgxpool.Pool
	client        *river.Client[pgx.Tx]
}

// riverTask holds a task's arguments, which River stores as JSON.
type riverTask struct {
	Payload string `json:"payload"`
}

// Kind implements river.JobArgs.
func (riverTask) Kind() string { return "bench" }

func riverPeer() peer {
	return peer{
		name: "River + PostgreSQL", members: 1, tls: true,
		settings: "`synchronous_commit on`, `shared_buffers 1GB`, `max_wal_size 8GB`; `FetchCooldown` 2 ms and 2,000 workers, as in River's own benchmark; batches by `InsertManyFast`",
		start:    startRiver,
	}
}

func startRiver(ctx context.Context, h *host) (_ system, err error) {
	addr, release, err := servePostgres(ctx, h)
	if err != nil {
		return nil, err
	}
	s := &riverPostgres{addr: addr, credentials: h.credentials}
	s.pool, err = pgxpool.New(ctx, fmt.Sprint(postgresURL(addr, h.credentials), "&pool_max_conns=", manyCallers+10))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	s.release = fmt.Sprintf("River %s, %s", moduleVersion("github.com/riverqueue/river"), release)
	driver := riverpgxv5.New(s.pool)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: silent()})
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	s.client, err = river.NewClient(driver, &river.Config{Logger: silent()}) // an insert-only client
	return s, err
}

func silent() *slog.Logger { return slog.New(slog.DiscardHandler) }

func (s *riverPostgres) version() string                       { return s.release }
func (s *riverPostgres) declare(context.Context, string) error { return nil }
func (s *riverPostgres) close()                                { s.pool.Close() }

func (s *riverPostgres) produce(_ context.Context, queue string) (producer, error) {
	return &riverProducer{client: s.client, options: &river.InsertOpts{Queue: queue}}, nil
}

func (s *riverPostgres) connect(ctx context.Context, queue string) (producer, error) {
	pool, err := pgxpool.New(ctx, postgresURL(s.addr, s.credentials)+"&pool_max_conns=1")
	if err != nil {
		return nil, err
	}
	c, err := river.NewClient(riverpgxv5.New(pool), &river.Config{Logger: silent()})
	if err != nil {
		pool.Close()
		return nil, err
	}
	return &riverProducer{client: c, options: &river.InsertOpts{Queue: queue}, own: pool}, nil
}

func (s *riverPostgres) work(ctx context.Context, queue string, handle func(string)) error {
	kinds := river.NewWorkers()
	err := river.AddWorkerSafely(kinds, river.WorkFunc(func(_ context.Context, job *river.Job[riverTask]) error {
		handle(job.Args.Payload)
		return nil
	}))
	if err != nil {
		return err
	}
	c, err := river.NewClient(riverpgxv5.New(s.pool), &river.Config{
		Queues: map[string]river.QueueConfig{queue: {MaxWorkers: riverWorkers}}, Workers: kinds, FetchCooldown: riverCooldown, Logger: silent(),
	})
	if err != nil {
		return err
	}
	// Canceling the context of Start would abort running jobs, so stop the client gracefully below.
	if err := c.Start(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	<-ctx.Done()
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), riverStop)
	defer cancel()
	if err := c.Stop(stopping); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("stopping the workers: %w", err)
	}
	return nil
}

type riverProducer struct {
	client  *river.Client[pgx.Tx]
	options *river.InsertOpts
	own     *pgxpool.Pool // nil if the pool is shared
}

func (p *riverProducer) one(ctx context.Context, payload string) error {
	_, err := p.client.Insert(ctx, riverTask{payload}, p.options)
	return err
}

func (p *riverProducer) many(ctx context.Context, payloads []string) error {
	tasks := make([]river.InsertManyParams, len(payloads))
	for i, payload := range payloads {
		tasks[i] = river.InsertManyParams{Args: riverTask{payload}, InsertOpts: p.options}
	}
	_, err := p.client.InsertManyFast(ctx, tasks)
	return err
}

func (p *riverProducer) close() {
	if p.own != nil {
		p.own.Close()
	}
}
