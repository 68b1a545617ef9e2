package sim

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/worker"
)

// Program is a user's process on a host of its own. It has a client of the cluster, and can run workers.
type Program struct {
	*client.Client
	// HTTP sends requests from the program's host, for example to Member.URL.
	HTTP *http.Client
	// Logger writes to the run's log.
	Logger *slog.Logger

	name    string
	cluster *Cluster
	machine *memnet.Host
	alive   context.Context
	kill    context.CancelFunc
	running sync.WaitGroup
	freezer
}

// Program starts a program. Run ends it.
func (c *Cluster) Program(name string) *Program {
	c.t.Helper()
	p := &Program{name: name, cluster: c, machine: c.newHost()}
	p.alive, p.kill = context.WithCancel(context.Background())
	p.Logger = c.timeline.logger(p.alive, name)
	c.Logf("start %s", p)
	p.HTTP = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return p.Dial(ctx, addr) },
	}}
	config := client.Config{Addrs: c.Addrs(), Name: name, Dial: p.Dial, Logger: p.Logger}
	if c.config.ConfigureClient != nil {
		c.config.ConfigureClient(p, &config)
	}
	var err error
	if p.Client, err = client.New(config); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		p.abandon()
		p.running.Wait()
		p.Close()
	})
	return p
}

func (p *Program) String() string     { return p.name }
func (p *Program) host() *memnet.Host { return p.machine }

// Dial connects from the program's host, for clients other than the program's own.
func (p *Program) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return p.machine.Dial(ctx, addr)
}

// Serve serves HTTP until the program ends, and returns the URL. It can receive the webhooks of alerts.
func (p *Program) Serve(handler http.HandlerFunc) (url string) {
	p.cluster.t.Helper()
	listener, err := p.machine.Listen(":0")
	if err != nil {
		p.cluster.t.Fatal(err)
	}
	context.AfterFunc(p.alive, func() { listener.Close() })
	p.running.Go(func() { _ = http.Serve(listener, handler) }) // returns when the listener is closed
	return "http://" + listener.Addr().String()
}

// StartWorker runs a worker with one handler. It runs until the program ends, or until stop shuts it down as SIGTERM does.
func (p *Program) StartWorker(config worker.Config, kind string, handler worker.HandlerFunc) (w *worker.Worker, stop func()) {
	t := p.cluster.t
	t.Helper()
	config.Name, config.Logger, config.Clock = cmp.Or(config.Name, p.name), p.Logger, p.Now
	w, err := worker.New(p.Client, config)
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(kind, handler)
	ctx, cancel := context.WithCancel(p.alive)
	stopped := make(chan struct{})
	p.running.Go(func() {
		defer close(stopped)
		err := w.Run(ctx)
		if ctx.Err() == nil {
			t.Errorf("the worker of %s stopped: %v", p, err)
		}
	})
	return w, func() {
		p.cluster.Logf("stop %s", p)
		cancel()
		<-stopped
	}
}

// Work runs a worker with one handler until the program ends, and waits until the worker has registered.
func (p *Program) Work(config worker.Config, kind string, handler worker.HandlerFunc) {
	p.cluster.t.Helper()
	w, _ := p.StartWorker(config, kind, handler)
	p.cluster.Await("the worker of "+p.name, func() bool {
		select {
		case <-w.Ready():
			return true
		default:
			return false
		}
	})
}

// Kill ends the program as SIGKILL does. Its handlers continue until the worker's grace period ends, but nothing that they do reaches
// the cluster.
func (p *Program) Kill() {
	p.cluster.Logf("kill %s", p)
	p.abandon()
}

func (p *Program) abandon() {
	p.machine.Kill()
	p.kill()
}
