package loadgen

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/client"
)

// ErrNotOurs is returned by Server.Restart if the benchmark did not start the server.
var ErrNotOurs = errors.New("the server wasn't started by this program")

// Run runs the benchmark and returns the report. It calls Config.Server once for each mode.
func Run(ctx context.Context, config Config) (*Report, error) {
	if err := config.validate(); err != nil {
		return nil, err
	}
	report := &Report{Settings: Settings{Config: config, DurationSeconds: config.Duration.Seconds()}, Machine: ThisMachine()}
	modes := []Mode{config.Mode}
	if config.Mode == All {
		modes = Modes()[:len(Modes())-1]
	}
	for _, mode := range modes {
		if err := runMode(ctx, config, mode, report); err != nil {
			return report, fmt.Errorf("%s: %w", mode, err)
		}
	}
	return report, nil
}

// bench holds the state of one running mode.
type bench struct {
	Config
	server Server
	// clients are shared by the producers. The first is also stored in client, and makes all other
	// calls.
	clients []*client.Client
	client  *client.Client
	queue   string
	report  *Report
}

func runMode(ctx context.Context, config Config, mode Mode, report *Report) (err error) {
	server, err := config.Server(mode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	var clients []*client.Client
	defer func() {
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
	}()
	settings := server.Client()
	settings.Name = "rowlock-bench"
	settings.Logger = config.Logger
	for range config.Clients {
		c, err := client.New(settings)
		if err != nil {
			return err
		}
		clients = append(clients, c)
	}
	b := &bench{
		Config: config, server: server, clients: clients, client: clients[0], report: report,
		// The name is unique, because the server may have other queues.
		queue: "bench-" + string(mode) + "-" + strings.ToLower(rand.Text()[:8]),
	}
	b.Mode = mode
	run := map[Mode]func(context.Context) error{
		Enqueue: b.enqueue, EnqueueSingle: b.enqueueSingle, Drain: b.drain, Lifecycle: b.lifecycle, Latency: b.latency, Backlog: b.backlog,
		Fairness: b.fairness,
	}[mode]
	if _, remote := server.(Remote); remote {
		if err := b.checkRemoval(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.removeQueue(context.WithoutCancel(ctx))) }()
	}
	if err := run(ctx); err != nil {
		return err
	}
	b.recordSizes()
	return nil
}

// meter starts measuring the server's CPU time and allocations. The returned function records their
// cost per task in the report.
func (b *bench) meter(ctx context.Context) func(tasks uint64) {
	allocated, counted := b.server.Allocations(ctx)
	before, ok := b.server.CPU()
	return func(tasks uint64) {
		after, still := b.server.CPU()
		if count, recounted := b.server.Allocations(ctx); counted && recounted && tasks > 0 {
			if b.report.ServerAllocations == nil {
				b.report.ServerAllocations = map[Mode]float64{}
			}
			b.report.ServerAllocations[b.Mode] = (count - allocated) / float64(tasks)
		}
		if !ok || !still || tasks == 0 {
			return
		}
		if b.report.ServerCPUMicros == nil {
			b.report.ServerCPUMicros = map[Mode]float64{}
		}
		b.report.ServerCPUMicros[b.Mode] = float64((after - before).Microseconds()) / float64(tasks)
	}
}

// recordSizes updates the report's maximum memory use and data size.
func (b *bench) recordSizes() {
	if m, ok := b.server.Memory(); ok && m.RSS > b.report.ServerRSSBytes {
		b.report.ServerRSSBytes = m.RSS
		b.report.ServerRSSAnonBytes = m.Anon
		b.report.ServerRSSFileBytes = m.File
	}
	b.report.DataBytes = max(b.report.DataBytes, b.server.DataBytes())
}
