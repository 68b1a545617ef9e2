package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
)

const (
	// awaitTimeout limits the wait for a condition, in fake time.
	awaitTimeout = 30 * time.Minute
	// The pause between two checks of a condition doubles from the first of these to the second.
	minPoll, maxPoll = time.Millisecond, 100 * time.Millisecond
)

// world is what the clusters and programs of a bubble share.
type world struct {
	t        *testing.T
	network  *memnet.Network
	timeline *timeline
	dir      string
	settling longlock.Mutex // held during synctest.Wait, which only one goroutine may call at a time

	mu     sync.Mutex // guards the fields below, and the network, dir and current process of each Member
	random *rand.Rand
	hosts  []*memnet.Host
}

func newWorld(t *testing.T, seed uint64, events *timeline) *world {
	return &world{
		t: t, network: memnet.New(seed), timeline: events, dir: t.TempDir(), random: rand.New(rand.NewPCG(seed, 0)),
	}
}

func (w *world) newHost() *memnet.Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts = append(w.hosts, w.network.Host())
	return w.hosts[len(w.hosts)-1]
}

func (w *world) newDir() string {
	dir, err := os.MkdirTemp(w.dir, "")
	if err != nil {
		panic(err) // the caller need not be the test's goroutine
	}
	return dir
}

// Logf adds an event to the timeline.
func (w *world) Logf(format string, args ...any) { w.timeline.addf(format, args...) }

// Log returns the timeline so far, with the logs of all members and programs in slog's text format.
func (w *world) Log() string {
	w.timeline.mu.Lock()
	defer w.timeline.mu.Unlock()
	return w.timeline.log.String()
}

// Cluster is a set of members, which may or may not be running. The methods that fail the test must be called on the test's goroutine.
type Cluster struct {
	*world
	Members []*Member
	// Destination is the directory of the backups and the log archive, if Config.Backups is set.
	Destination string

	config   Config
	prefix   string // of the members' names
	founders int
}

func newCluster(w *world, prefix string, config Config) *Cluster {
	c := &Cluster{world: w, config: config, prefix: prefix}
	if config.Backups {
		c.Destination = w.newDir()
	}
	w.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			w.t.Error(err)
		}
	})
	return c
}

// Add adds a member with an empty disk. It joins the cluster when it is started.
func (c *Cluster) Add() *Member {
	host := c.newHost()
	m := &Member{
		Name: fmt.Sprint(c.prefix, len(c.Members)), Addr: host.Addr(apiPort), URL: "http://" + host.Addr(httpPort),
		cluster: c, machine: host, network: host, dir: c.newDir(),
	}
	c.Members = append(c.Members, m)
	return m
}

// Addrs returns the API addresses of all members.
func (c *Cluster) Addrs() (addrs []string) {
	for _, m := range c.Members {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// Others returns all members except m.
func (c *Cluster) Others(m *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(other *Member) bool { return other == m })
}

// Await fails the test unless cond becomes true within 30 minutes of fake time, which is also the limit of Leader and AwaitVoters. It
// returns how long that took, to within 100 ms.
func (c *Cluster) Await(what string, cond func() bool) time.Duration {
	c.t.Helper()
	began := time.Now()
	for poll := minPoll; !cond(); poll = min(2*poll, maxPoll) {
		if time.Since(began) > awaitTimeout {
			c.t.Fatalf("timed out after %s waiting for %s", awaitTimeout, what)
		}
		time.Sleep(poll)
	}
	return time.Since(began)
}

// Leader waits until a member serves as the leader of the highest term that any running member knows, and returns it.
func (c *Cluster) Leader() (leader *Member) {
	c.t.Helper()
	c.Await("a leader", func() bool {
		leader = c.leader()
		return leader != nil
	})
	return leader
}

func (c *Cluster) leader() (leader *Member) {
	var term uint64
	for _, m := range c.Members {
		status := m.Status()
		if status.Term > term {
			leader, term = nil, status.Term
		}
		if status.Term == term && status.Serving {
			leader = m
		}
	}
	return leader
}

// AwaitVoters waits until the leader knows exactly n members, all of them voters, and has raised the feature level as far as they allow.
func (c *Cluster) AwaitVoters(n int) {
	c.t.Helper()
	c.Await(fmt.Sprint(n, " voters"), func() bool {
		status := c.Leader().Status()
		level := status.SupportedLevel
		for _, m := range c.Members {
			if held := m.Status().MaxFeatureLevel; held > 0 {
				level = min(level, held)
			}
		}
		standby := slices.ContainsFunc(status.Members, func(m raftfsm.Member) bool { return !m.Voter })
		return len(status.Members) == n && !standby && status.FeatureLevel >= level
	})
}

// CopyDisks copies the data directories of all members at one instant, as a snapshot of their volumes does. The function that it returns
// kills all members, and gives them the copies for their next start. It can be called once.
func (c *Cluster) CopyDisks() (rollBack func()) {
	c.settling.Lock()
	defer c.settling.Unlock()
	synctest.Wait()
	c.Logf("copy all disks")
	copies := map[*Member]string{}
	for _, m := range c.Members {
		copies[m] = m.copyDisk()
	}
	return func() {
		c.Logf("kill all members, and replace their disks with the copies")
		for m, dir := range copies {
			m.replaceDisk(dir)
		}
	}
}

// Close ends all members, and returns an error if one had exited by itself. Run calls it.
func (c *Cluster) Close() (err error) {
	for _, m := range c.Members {
		m.abandon()
	}
	for _, m := range c.Members {
		done := m.limitShutdown()
		m.processes.Wait()
		done()
		if exit := m.Exit(); exit != nil {
			err = errors.Join(err, fmt.Errorf("member %s exited: %w", m.Name, exit))
		}
	}
	return err
}

// Host is a Member or a Program.
type Host interface {
	fmt.Stringer
	host() *memnet.Host
}

// Link returns the direction from one host to another, to cut, delay or throttle it. The timeline shows such a change only if the
// scenario reports it with Logf.
func (c *Cluster) Link(from, to Host) *memnet.Link { return c.network.Link(from.host(), to.host()) }

// Isolate cuts the links between h and all existing hosts, until heal is called.
func (c *Cluster) Isolate(h Host) (heal func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Logf("isolate %s", h)
	var links []*memnet.Link
	for _, other := range c.hosts {
		if other != h.host() {
			links = append(links, c.network.Link(h.host(), other), c.network.Link(other, h.host()))
		}
	}
	for _, l := range links {
		l.Cut()
	}
	return func() {
		c.Logf("reconnect %s", h)
		for _, l := range links {
			l.Heal()
		}
	}
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
