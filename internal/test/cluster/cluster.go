package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
)

// Cluster is a fixed set of members, which may or may not be running. Its methods may be called concurrently. Its fields, and those
// of its members, may be changed between calls; a change affects the members that start afterwards.
type Cluster struct {
	Members []*Member

	Binary          string        // runs the members and the client commands
	BootstrapExpect int           // the number of members that form the cluster; initially all
	Join            []string      // the addresses for --join; nil means all API addresses
	Flags           []string      // additional server flags for every member
	ClientFlags     []string      // additional flags, such as credentials, for the commands that query the membership
	Timeout         time.Duration // limits each start and each wait; initially DefaultTimeout

	// Customize, if not nil, edits the command that starts member i.
	Customize func(i int, cmd *Command)

	ports *process.Reservation
}

// Member is one server of a cluster.
type Member struct {
	ID              string // initially n0, n1 and so on
	DataDir         string
	API, Raft, HTTP string   // listen addresses
	Flags           []string // additional server flags for this member

	latest atomic.Pointer[process.Node] // nil until the first start
}

// Command starts a member. The flags for the listen addresses are appended to Args.
type Command struct {
	Path string
	Args []string
	Env  []string // KEY=value; the caller's ROWLOCK_ variables are not inherited
}

// New allocates size members with reserved loopback addresses and data directories under dir. It starts none of them. The caller must
// call Close.
func New(binary, dir string, size int, flags ...string) (*Cluster, error) {
	ports, err := process.Reserve(3 * size)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Binary: binary, BootstrapExpect: size, Flags: flags, Timeout: DefaultTimeout, ports: ports}
	for addrs := range slices.Chunk(ports.Addrs, 3) {
		id := fmt.Sprintf("n%d", len(c.Members))
		c.Members = append(c.Members, &Member{ID: id, DataDir: filepath.Join(dir, id), API: addrs[0], Raft: addrs[1], HTTP: addrs[2]})
	}
	return c, nil
}

// ForTest is like New, but uses a temporary directory and closes the cluster when the test ends. If the test failed, it prints the
// members' logs.
func ForTest(t testing.TB, binary string, size int, flags ...string) *Cluster {
	t.Helper()
	c, err := New(binary, t.TempDir(), size, flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(c.Logs())
		}
	})
	return c
}

// Addrs returns the API addresses of all members.
func (c *Cluster) Addrs() []string { return c.AddrsFrom(0) }

// AddrsFrom returns the API addresses of all members, rotated to begin with member first.
func (c *Cluster) AddrsFrom(first int) []string {
	addrs := make([]string, len(c.Members))
	for i := range addrs {
		addrs[i] = c.Members[(first+i)%len(addrs)].API
	}
	return addrs
}

// AddrList returns the API addresses of all members in the format of --addr.
func (c *Cluster) AddrList() string { return strings.Join(c.Addrs(), ",") }

// Node returns the latest run of member i, which may have exited. Before the first start, the node has addresses but a nil Process.
func (c *Cluster) Node(i int) *process.Node {
	if n := c.Members[i].latest.Load(); n != nil {
		return n
	}
	return c.Members[i].addresses()
}

func (m *Member) addresses() *process.Node {
	return &process.Node{API: m.API, Raft: m.Raft, HTTP: m.HTTP}
}

// Command returns the command that would start member i now.
func (c *Cluster) Command(i int) Command {
	m, join := c.Members[i], c.Join
	if join == nil {
		join = c.Addrs()
	}
	cmd := Command{Path: c.Binary, Args: slices.Concat([]string{
		"server", "--node-id", m.ID, "--data-dir", m.DataDir, "--log-format", "text",
		"--join", strings.Join(join, ","), "--bootstrap-expect", strconv.Itoa(c.BootstrapExpect),
	}, c.Flags, m.Flags)}
	if c.Customize != nil {
		c.Customize(i, &cmd)
	}
	return cmd
}

// Start starts or restarts the given members, or all members if none is given, and waits until they are ready. They start
// concurrently, because no member of a new cluster is ready until it has found the others. If one fails, Start kills the members
// that are still starting.
func (c *Cluster) Start(ctx context.Context, members ...int) error {
	if len(members) == 0 {
		for i := range c.Members {
			members = append(members, i)
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, c.Timeout, fmt.Errorf("%w: not ready after %s", ErrTimeout, c.Timeout))
	defer cancel()
	errs := make([]error, len(members))
	var starts sync.WaitGroup
	for k, i := range members {
		m, cmd := c.Members[i], c.Command(i)
		starts.Go(func() {
			n, err := process.StartNodeIn(ctx, cmd.Path, cmd.Env, m.addresses(), cmd.Args...)
			if err != nil {
				errs[k] = fmt.Errorf("start member %s: %w", m.ID, err)
				cancel()
				return
			}
			m.latest.Store(n)
		})
	}
	starts.Wait()
	return errors.Join(errs...)
}

// Logs returns the log of each member's latest run.
func (c *Cluster) Logs() string {
	var logs strings.Builder
	for _, m := range c.Members {
		if n := m.latest.Load(); n != nil {
			fmt.Fprintf(&logs, "log of member %s:\n%s\n", m.ID, n.Stderr)
		}
	}
	return logs.String()
}

// Close kills the running members and releases their addresses.
func (c *Cluster) Close() error {
	var errs []error
	for _, m := range c.Members {
		if n := m.latest.Load(); n != nil {
			errs = append(errs, n.Kill())
		}
	}
	c.ports.Release()
	return errors.Join(errs...)
}
