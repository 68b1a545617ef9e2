package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
)

// site is a network in memory with host names, on which servers run in fake time.
type site struct {
	t       *testing.T
	network *memnet.Network
	names   sync.Map // *memnet.Host by host name
	join    []string
	members []*machine // the founders, or the machines to which they have moved

	mu  sync.Mutex // guards log
	log []byte     // of all servers
}

func (s *site) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = append(s.log, line...)
	return s.t.Output().Write(line)
}

func (s *site) logged(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(string(s.log), text)
}

// machine is a host with a data directory and the settings of its server.
type machine struct {
	*memnet.Host
	site              *site
	nodeID, name, dir string
	join              []string
	change            func(*Config) // may be nil
	run               func(context.Context, *Server) error

	server *Server
	cancel context.CancelFunc
	exited chan struct{}
	err    error // set when exited is closed
}

// Dial resolves a host name on each call.
func (m *machine) Dial(ctx context.Context, addr string) (net.Conn, error) {
	name, _, _ := net.SplitHostPort(addr)
	if host, ok := m.site.names.Load(name); ok {
		addr = host.(*memnet.Host).Addr(7301)
	}
	return m.Host.Dial(ctx, addr)
}

// onSite runs a test with a cluster of the given size, whose members advertise the host names n0.test, n1.test and so on.
func onSite(t *testing.T, size int, test func(*testing.T, *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // raft does not wait for all of its goroutines
		s := &site{t: t, network: memnet.New(0)}
		for i := range size {
			m := s.machine(fmt.Sprint("n", i), fmt.Sprintf("n%d.test", i))
			s.members, s.join = append(s.members, m), append(s.join, m.Addr(7300))
		}
		var starting sync.WaitGroup
		for _, m := range s.members {
			m.join = s.join
			starting.Go(m.start)
		}
		starting.Wait()
		s.awaitWhole()
		test(t, s)
	})
}

// machine adds a host. If the name is new, it resolves to that host.
func (s *site) machine(nodeID, name string) *machine {
	m := &machine{Host: s.network.Host(), site: s, nodeID: nodeID, name: name, dir: s.t.TempDir()}
	m.run = func(ctx context.Context, s *Server) error { return s.Run(ctx) }
	s.names.LoadOrStore(name, m.Host)
	return m
}

// copyOf adds a host with a snapshot of m's disk.
func (s *site) copyOf(m *machine, name string) *machine {
	synctest.Wait()
	c := s.machine(m.nodeID, name)
	if err := os.CopyFS(c.dir, os.DirFS(m.dir)); err != nil {
		s.t.Fatal(err)
	}
	return c
}

// move stops a member, and returns the host that has its disk now. The caller starts it.
func (s *site) move(m *machine, name string) *machine {
	m.stop()
	moved := s.copyOf(m, name)
	s.members[slices.Index(s.members, m)] = moved
	return moved
}

func (m *machine) start() {
	t := m.site.t
	c := Config{
		Node:       raftfsm.Config{NodeID: m.nodeID, DataDir: m.dir, RaftAddr: m.Addr(7301), AdvertiseHost: m.name, Events: 1 << 10, MinFree: 1},
		API:        rpc.Config{APIAddr: m.Addr(7300), HTTPAddr: m.Addr(7302)},
		Membership: MembershipConfig{Join: m.join, BootstrapExpect: len(m.join)},
		Logger:     slog.New(slog.NewTextHandler(m.site, &slog.HandlerOptions{Level: slog.LevelDebug})).With("host", m.Addr(7301)),
		Network:    m,
	}
	if m.change != nil {
		m.change(&c)
	}
	ctx, cancel := context.WithCancel(context.Background())
	server, err := New(ctx, c)
	m.server, m.cancel, m.exited = server, cancel, make(chan struct{})
	if err != nil {
		t.Errorf("%s does not start: %v", m.name, err)
		close(m.exited)
		return
	}
	go func() {
		defer close(m.exited)
		m.err = m.run(ctx, server)
	}()
	t.Cleanup(m.stop)
}

func (m *machine) stop() {
	m.cancel()
	<-m.exited
}

// cut drops all traffic between m and the others, until heal is called.
func (m *machine) cut(others ...*machine) (heal func()) {
	var links []*memnet.Link
	for _, other := range others {
		links = append(links, m.site.network.Link(m.Host, other.Host), m.site.network.Link(other.Host, m.Host))
	}
	for _, l := range links {
		l.Cut()
	}
	return func() {
		for _, l := range links {
			l.Heal()
		}
	}
}

func (s *site) await(what string, cond func() bool) {
	s.t.Helper()
	for began := time.Now(); !cond(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			s.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// roles waits until a member serves as leader, and returns it and the others.
func (s *site) roles() (leader *machine, followers []*machine) {
	s.t.Helper()
	at := -1
	s.await("a leader", func() bool {
		at = slices.IndexFunc(s.members, func(m *machine) bool { return m.server.node.Serving() })
		return at >= 0
	})
	return s.members[at], slices.Delete(slices.Clone(s.members), at, at+1)
}

// awaitWhole waits until every member is a healthy voter that is registered at the address that it advertises.
func (s *site) awaitWhole() {
	s.t.Helper()
	s.await("healthy voters at their own addresses", func() bool {
		leader, _ := s.roles()
		list, _ := leader.server.node.Members()
		missing := func(m *machine) bool {
			return !slices.ContainsFunc(list, func(x raftfsm.MemberState) bool {
				return x.Member.NodeID == m.nodeID && x.Member.Address == m.name+":7301" && x.Voter && x.Healthy && m.server.Status().LeaderID != ""
			})
		}
		return len(list) == len(s.members) && !slices.ContainsFunc(s.members, missing)
	})
}

// awaitRefusal waits until a copy exits, and checks that it names the running member.
func (s *site) awaitRefusal(c, original *machine) {
	s.t.Helper()
	select {
	case <-c.exited:
	case <-time.After(30 * time.Second):
		s.t.Fatalf("the copy still runs: %+v", c.server.Status())
	}
	want := fmt.Sprintf("member %s is already running at %s:7301", original.nodeID, original.name)
	if !errors.Is(c.err, raftfsm.ErrMemberExists) || !strings.Contains(c.err.Error(), want) {
		s.t.Errorf("the copy exited with %v, want %q", c.err, want)
	}
}

func TestMovedMemberKeepsWorking(t *testing.T) {
	for name, move := range map[string]func(s *site, m *machine){
		"the old address refuses connections": func(s *site, m *machine) { s.move(m, "new.test").start() },
		"the old address is silent": func(s *site, m *machine) {
			moved := s.move(m, "new.test")
			m.cut(s.members...)
			moved.start()
		},
		"the old address is another member's": func(s *site, m *machine) {
			_, others := s.roles()
			moved := s.move(m, "new.test")
			s.names.Store(m.name, others[0].Host)
			moved.start()
		},
		"another member moves to the old address": func(s *site, m *machine) {
			other := s.members[(slices.Index(s.members, m)+1)%3]
			s.move(m, "new.test").start()
			s.awaitWhole()
			second := s.move(other, m.name)
			s.names.Store(m.name, second.Host)
			second.start()
		},
		"its name follows it late": func(s *site, m *machine) {
			moved := s.move(m, m.name)
			m.cut(s.members...)
			moved.start()
			time.Sleep(5 * time.Second)
			s.names.Store(m.name, moved.Host)
		},
		"both addresses lead to it": func(s *site, m *machine) {
			moved := s.move(m, "new.test")
			s.names.Store(m.name, moved.Host)
			moved.start()
		},
		"it cannot reach its own address": func(s *site, m *machine) {
			moved := s.move(m, "new.test")
			s.names.Store(m.name, moved.Host)
			moved.cut(moved)
			moved.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 3, func(t *testing.T, s *site) {
				leader, _ := s.roles()
				at := slices.Index(s.members, leader)
				move(s, leader)
				s.awaitWhole()
				if leader, _ = s.roles(); leader != s.members[at] {
					if err := leader.server.node.Transfer(t.Context(), s.members[at].nodeID); err != nil {
						t.Errorf("the moved member cannot lead: %v", err)
					}
				}
			})
		})
	}
}

func TestAllMembersMoveAtOnce(t *testing.T) {
	for name, prefix := range map[string]string{"with their names": "", "to new names": "new-"} {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprint(size, " ", name), func(t *testing.T) {
				onSite(t, size, func(_ *testing.T, s *site) {
					for _, m := range s.members {
						s.names.Store(m.name, s.move(m, prefix+m.name).Host)
					}
					for _, m := range s.members {
						m.start()
					}
					s.awaitWhole()
				})
			})
		}
	}
}

func TestRunningMemberCanBeRegisteredUnderAnAlias(t *testing.T) {
	onSite(t, 3, func(t *testing.T, s *site) {
		leader, _ := s.roles()
		for _, m := range s.members {
			s.names.Store("alias-"+m.name, m.Host)
			st := m.server.Status()
			if err := leader.server.node.Join(t.Context(), st.ServerID, "alias-"+st.Address, st.SupportedLevel); err != nil {
				t.Errorf("%s: %v", m.name, err)
			}
		}
	})
}

func TestCopyOfASingleServerRunsBesideIt(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		c := s.copyOf(s.members[0], "copy.test")
		c.join = s.join
		c.change = func(c *Config) { c.Node.BeforeWrite = func() { time.Sleep(100 * time.Millisecond) } } // it asks the original first
		c.start()
		time.Sleep(5 * time.Second)
		s.awaitWhole()
		s.members = []*machine{c}
		s.awaitWhole()
	})
}

func TestCopyOfARunningMemberExits(t *testing.T) {
	for name, prepare := range map[string]func(s *site, c, original *machine){
		"plain":                          func(*site, *machine, *machine) {},
		"with join addresses":            func(s *site, c, _ *machine) { c.join = s.join },
		"with the original's name":       func(_ *site, c, original *machine) { c.name = original.name },
		"cut off from the original":      func(_ *site, c, original *machine) { c.cut(original) },
		"that would leave when it stops": func(_ *site, c, _ *machine) { c.change = func(c *Config) { c.Membership.LeaveOnStop = true } },
		"cut off at first": func(s *site, c, original *machine) {
			c.name = original.name
			time.AfterFunc(5*time.Second, c.cut(s.members...))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 3, func(t *testing.T, s *site) {
				leader, followers := s.roles()
				term := leader.server.Status().Term
				originals := []*machine{leader, followers[0], followers[0]}
				var copies []*machine
				for i, m := range originals {
					copies = append(copies, s.copyOf(m, fmt.Sprintf("copy%d.test", i)))
					prepare(s, copies[i], m)
				}
				for _, c := range copies {
					c.start()
				}
				for i, c := range copies {
					s.awaitRefusal(c, originals[i])
				}
				s.awaitWhole()
				if st := leader.server.Status(); !st.Serving || st.Term != term {
					t.Errorf("the leader is a %s in term %d, want the leader of term %d", st.State, st.Term, term)
				}
			})
		})
	}
}

// Members of older versions would grant both requests.
func TestCopyNeitherCampaignsNorAsksToJoinBeforeItsCheck(t *testing.T) {
	onSite(t, 3, func(t *testing.T, s *site) {
		_, followers := s.roles()
		c := s.copyOf(followers[0], "copy.test")
		c.change = func(c *Config) { c.Node.Raft, _ = RaftProfile("fast") }
		c.run = func(ctx context.Context, s *Server) error { // the node may start running before the API
			var api sync.WaitGroup
			defer api.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			api.Go(func() { s.former.Announce(ctx, s.node) })
			api.Go(func() {
				time.Sleep(10 * time.Millisecond)
				s.api.Run(ctx)
			})
			return s.node.Run(ctx)
		}
		s.network.Link(followers[0].Host, c.Host).SetDelay(350*time.Millisecond, 0)
		c.start()
		s.awaitRefusal(c, followers[0])
		for _, refusal := range []string{"refused a copy", "no vote for"} {
			if s.logged(refusal) {
				t.Errorf("got %q in the log, want no request that another member had to refuse", refusal)
			}
		}
	})
}

// The leader is cut off, and the copy has the whole log and the shortest timeouts.
func TestCopyLosesElections(t *testing.T) {
	for name, prepare := range map[string]func(c, original *machine){
		"it cannot reach the original": func(c, original *machine) { c.cut(original) },
		"it has the original's name, but cannot reach it": func(c, original *machine) {
			c.name = original.name
			c.cut(original)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 5, func(t *testing.T, s *site) {
				leader, followers := s.roles()
				for _, m := range followers { // no election can end, but each voter forgets the leader
					for _, to := range followers {
						s.network.Link(m.Host, to.Host).SetDelay(600*time.Millisecond, 0)
					}
				}
				leader.cut(followers...)
				time.Sleep(1500 * time.Millisecond)
				c := s.copyOf(followers[0], "copy.test")
				c.change = func(c *Config) { c.Node.Raft, _ = RaftProfile("fast") }
				c.cut(leader)
				prepare(c, followers[0])
				c.start()
				for range 80 {
					time.Sleep(50 * time.Millisecond)
					if st := c.server.Status(); st.State == "leader" {
						t.Fatalf("the copy leads in term %d", st.Term)
					}
				}
			})
		})
	}
}

// The only voter needs no votes, so its copy elects itself.
func TestCopyOfTheOnlyVoterLeavesItsStandbyAlone(t *testing.T) {
	onSite(t, 2, func(t *testing.T, s *site) {
		leader, followers := s.roles()
		if err := leader.server.node.Demote(t.Context(), followers[0].nodeID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		term := leader.server.Status().Term
		c := s.copyOf(leader, "copy.test")
		s.network.Link(leader.Host, c.Host).SetDelay(100*time.Millisecond, 0)
		c.start()
		s.awaitRefusal(c, leader)
		if got := followers[0].server.Status().Term; got != term {
			t.Errorf("the standby is in term %d, want %d", got, term)
		}
	})
}

func TestDirectoryThatWasLeftBehindIsRefused(t *testing.T) {
	onSite(t, 3, func(_ *testing.T, s *site) {
		_, followers := s.roles()
		moved := s.move(followers[0], "new.test")
		moved.start()
		s.awaitWhole()
		followers[0].start()
		s.awaitRefusal(followers[0], moved)
		s.awaitWhole()
	})
}
