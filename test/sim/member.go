package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
)

const (
	apiPort, raftPort, httpPort = 7300, 7301, 7302
	// A write takes up to diskJitter even on a healthy disk, so that a kill can interrupt it.
	diskJitter = time.Millisecond
	// events is the size of a member's event buffer. Allocating the default size at each start would dominate short runs.
	events = 1 << 14
	// shutdownTimeout is far longer than the timeouts of a server's shutdown.
	shutdownTimeout = 10 * time.Minute
)

// Member is a machine with a disk and a clock, on which a server can run.
type Member struct {
	Name string
	Addr string // of the gRPC API
	URL  string // of the HTTP API, without TLS

	cluster                *Cluster
	machine                *memnet.Host // identifies the links
	clockOffset, diskDelay atomic.Int64
	delayedWrites          atomic.Int64
	processes              sync.WaitGroup // includes killed ones, which still have to shut down

	// These are guarded by world.mu.
	network *memnet.Host // for the current or next process
	dir     string
	current *process // nil unless the server runs
	exit    error    // the errors of servers that have exited, until Exit returns them
}

// process is one run of a server.
type process struct {
	alive  context.Context // cancelled by a kill
	kill   context.CancelFunc
	stop   context.CancelFunc
	server atomic.Pointer[server.Server]
	ready  chan struct{}
	exited chan struct{}
	freezer
}

func (m *Member) String() string     { return m.Name }
func (m *Member) host() *memnet.Host { return m.machine }

func (m *Member) process() *process {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	return m.current
}

// Start starts the server, which must not be running. It does not wait until the server is ready.
func (m *Member) Start() {
	p := &process{ready: make(chan struct{}), exited: make(chan struct{})}
	p.alive, p.kill = context.WithCancel(context.Background())
	running, stop := context.WithCancel(p.alive)
	m.cluster.Logf("start %s", m)
	config := m.config(p)
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	if m.current != nil {
		panic("sim: " + m.Name + " is already running")
	}
	p.stop, m.current = stop, p
	config.Network, config.Node.DataDir = m.network, m.dir
	m.processes.Go(func() {
		defer close(p.exited)
		err := server.Serve(running, config)
		m.exited(p, config.Node.DataDir, err, running.Err() != nil)
	})
}

// exited records the end of a process, and closes its connections as the kernel would.
func (m *Member) exited(p *process, dir string, err error, asked bool) {
	if p.alive.Err() != nil { // it was killed
		os.RemoveAll(dir)
		return
	}
	if !asked {
		err = errors.Join(errors.New("it was not asked to stop"), err)
		m.cluster.Logf("%s exits: %v", m, err)
	} else if errors.Is(err, context.Canceled) {
		err = nil
	}
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	m.exit = errors.Join(m.exit, err)
	if m.current == p {
		m.network, m.current = m.network.Kill(), nil
		p.kill()
	}
}

func (m *Member) config(p *process) server.Config {
	c := m.cluster
	ready := sync.OnceFunc(func() { close(p.ready) }) // a repair restarts the server within its process
	config := server.Config{
		Node:       raftfsm.Config{NodeID: m.Name, RaftAddr: m.machine.Addr(raftPort), Events: events, BeforeWrite: func() { m.awaitDisk(p) }},
		API:        rpc.Config{APIAddr: m.Addr, HTTPAddr: m.machine.Addr(httpPort)},
		Membership: server.MembershipConfig{Join: c.Addrs(), BootstrapExpect: c.founders},
		Version:    "simulated",
		Logger:     c.timeline.logger(p.alive, m.Name),
		Now:        func() time.Time { return time.Now().Add(time.Duration(m.clockOffset.Load())) },
		OnOpen:     p.server.Store,
		OnReady:    func(context.Context, *server.Server, client.Config) error { ready(); return nil },
	}
	if c.Destination != "" {
		c.addBackups(&config, p)
	}
	if c.config.Configure != nil {
		c.config.Configure(m, &config)
	}
	return config
}

func (m *Member) awaitDisk(p *process) {
	delay := time.Duration(m.diskDelay.Load())
	if delay > 0 {
		m.delayedWrites.Add(1)
	}
	m.cluster.mu.Lock()
	delay += time.Duration(m.cluster.random.Int64N(int64(diskJitter)))
	m.cluster.mu.Unlock()
	sleep(p.alive, delay)
	p.AwaitThaw(p.alive)
}

// AwaitReady waits until the running server is ready. It returns an error if the server exits first.
func (m *Member) AwaitReady(ctx context.Context) error {
	p := m.process()
	if p == nil {
		return errors.Join(errors.New(m.Name+" is not running"), m.Exit())
	}
	select {
	case <-p.ready:
		return nil
	case <-p.exited:
		return errors.Join(errors.New(m.Name+" exited before it was ready"), m.Exit())
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Kill ends the server as SIGKILL does. The next start finds the files as they are at this instant.
//
// Goroutines cannot be killed. The server therefore shuts down in the background, but it can no longer reach the network or the backups,
// and its files are discarded.
func (m *Member) Kill() {
	c := m.cluster
	c.settling.Lock()
	defer c.settling.Unlock()
	synctest.Wait() // no goroutine runs from now on, because fake time does not advance until this one blocks
	c.Logf("kill %s", m)
	m.replaceDisk(m.copyDisk())
}

// copyDisk returns a copy of the data directory. No other goroutine may run meanwhile.
func (m *Member) copyDisk() (dir string) {
	dir = m.cluster.newDir()
	if err := os.CopyFS(dir, os.DirFS(m.dir)); err != nil {
		panic(err)
	}
	return dir
}

// replaceDisk kills the server, and gives the next one another data directory.
func (m *Member) replaceDisk(dir string) {
	m.abandon()
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	m.dir = dir
}

// abandon kills the server without keeping its files.
func (m *Member) abandon() {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	if m.current != nil {
		m.network = m.network.Kill()
		m.current.kill()
		m.current = nil
	}
}

// Stop ends the server as SIGTERM does, and returns its error.
func (m *Member) Stop() error {
	m.cluster.Logf("stop %s", m)
	if p := m.process(); p != nil {
		defer m.limitShutdown()()
		p.stop()
		<-p.exited
	}
	return m.Exit()
}

// limitShutdown panics unless done is called in time. A server that never stops would keep fake time running for ever.
func (m *Member) limitShutdown() (done func() bool) {
	return time.AfterFunc(shutdownTimeout, func() {
		panic(fmt.Sprintf("%s has not shut down within %s\n%s", m, shutdownTimeout, m.cluster.timeline.report()))
	}).Stop
}

// Exit returns why the server exited by itself or failed to stop, or nil if it did neither since the last call. Run reports such an error
// unless the scenario has taken it.
func (m *Member) Exit() (err error) {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	err, m.exit = m.exit, nil
	return err
}

// Wipe kills the server and replaces its disk with an empty one.
func (m *Member) Wipe() {
	m.cluster.Logf("wipe %s", m)
	m.replaceDisk(m.cluster.newDir())
}

// Reject acts as a firewall in front of the running server. It resets the connections that the server has accepted, and refuses new ones
// until accept is called or the server restarts. The server can still connect to others.
func (m *Member) Reject() (accept func()) {
	m.cluster.Logf("%s accepts no connections", m)
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	return m.network.Reject()
}

// SetClock sets the member's wall clock to the right time plus offset.
func (m *Member) SetClock(offset time.Duration) {
	m.cluster.Logf("the clock of %s is off by %s", m, offset)
	m.clockOffset.Store(int64(offset))
}

// SetDiskDelay adds a delay to each later write of log entries or a vote.
func (m *Member) SetDiskDelay(delay time.Duration) {
	m.cluster.Logf("writes of %s are delayed by %s", m, delay)
	m.diskDelay.Store(int64(delay))
}

// DelayedWrites returns the number of writes that SetDiskDelay has affected.
func (m *Member) DelayedWrites() int64 { return m.delayedWrites.Load() }

// Status returns the server's status, or the zero Status unless it runs and has found its cluster.
func (m *Member) Status() raftfsm.Status {
	if p := m.process(); p != nil && p.server.Load() != nil {
		return p.server.Load().Status()
	}
	return raftfsm.Status{}
}
