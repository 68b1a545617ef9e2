package sim_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// scenarioOf is like scenario, for a cluster of another size or with other settings. configure may be nil.
func scenarioOf(t *testing.T, members int, configure func(*raftfsm.Config), script func(t *testing.T, c *sim.Cluster)) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: members, Configure: func(_ *sim.Member, c *server.Config) {
		if configure != nil {
			configure(&c.Node)
		}
	}}, script)
}

// firewall drops what the callers send to a member's ports. The member's own connections still work.
func firewall(c *sim.Cluster, m *sim.Member, callers ...*sim.Member) {
	c.Logf("%v cannot call %s", callers, m)
	for _, from := range callers {
		c.Link(from, m).Filter()
	}
}

// keepsLeading checks that no election takes place for the given time.
func keepsLeading(t *testing.T, c *sim.Cluster, leader *sim.Member, d time.Duration) {
	t.Helper()
	term := leader.Status().Term
	time.Sleep(d) // fixed wait: the caller runs in fake time
	if got := c.Leader(); got != leader || got.Status().Term != term {
		t.Errorf("%s leads in term %d, want %s in term %d", got, got.Status().Term, leader, term)
	}
}

func isMember(c *sim.Cluster, m *sim.Member) bool {
	return slices.ContainsFunc(c.Leader().Status().Members, func(x raftfsm.Member) bool { return x.NodeID == m.Name })
}

func TestLeaderThatAMajorityCannotCallHandsOver(t *testing.T) {
	for name, test := range map[string]struct {
		members int
		fault   func(c *sim.Cluster, leader *sim.Member)
	}{
		"dropped":       {3, func(c *sim.Cluster, m *sim.Member) { firewall(c, m, c.Others(m)...) }},
		"refused":       {3, func(_ *sim.Cluster, m *sim.Member) { m.Reject() }},
		"three of five": {5, func(c *sim.Cluster, m *sim.Member) { firewall(c, m, c.Others(m)[1:]...) }},
	} {
		t.Run(name, func(t *testing.T) {
			scenarioOf(t, test.members, nil, func(t *testing.T, c *sim.Cluster) {
				old, p := c.Leader(), c.Program("app")
				c.Link(p, old).Filter()
				test.fault(c, old)
				between(t, "another member leads", c.Await("a successor", func() bool { return c.Leader() != old }), 5*time.Second, 10*time.Second)
				enqueue(t, p)
				keepsLeading(t, c, c.Leader(), 45*time.Second)
			})
		})
	}
}

func TestLeaderStaysIfHandingOverCannotHelp(t *testing.T) {
	for name, fault := range map[string]func(c *sim.Cluster, leader *sim.Member){
		"a minority cannot call it": func(c *sim.Cluster, m *sim.Member) { firewall(c, m, c.Others(m)[0]) },
		"no follower can call another member": func(c *sim.Cluster, m *sim.Member) {
			for _, to := range c.Members {
				firewall(c, to, slices.DeleteFunc(c.Others(m), func(from *sim.Member) bool { return from == to })...)
			}
		},
		"the fault is brief": func(_ *sim.Cluster, m *sim.Member) { time.AfterFunc(2*time.Second, m.Reject()) },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(t *testing.T, c *sim.Cluster) {
				leader := c.Leader()
				fault(c, leader)
				keepsLeading(t, c, leader, 45*time.Second)
				if strings.Contains(c.Log(), "leadership transfer failed") {
					t.Error("the leader tried to hand over")
				}
			})
		})
	}
}

func TestReplacedVoterIsRemoved(t *testing.T) {
	threeVoters := func(c *raftfsm.Config) { c.MaxVoters = 3 }
	for name, configure := range map[string]func(*raftfsm.Config){"by a voter": nil, "by a standby": threeVoters} {
		t.Run(name, func(t *testing.T) {
			scenarioOf(t, 3, configure, func(t *testing.T, c *sim.Cluster) {
				c.Add().Start() // the replacement joins first
				time.Sleep(10 * time.Second)
				dead, died := c.Leader(), time.Now()
				dead.Kill()
				time.Sleep(5 * time.Minute)
				restarted := c.Leader()
				if err := restarted.Stop(); err != nil {
					t.Fatal(err)
				}
				restarted.Start()
				time.Sleep(time.Until(died.Add(595 * time.Second)))
				c.Await("the removal", func() bool { return !isMember(c, dead) })
				if c.Leader() != restarted { // a member that has restarted restarts its count
					between(t, "the dead voter was removed", time.Since(died), 10*time.Minute, 11*time.Minute)
				}
				c.AwaitVoters(3)
				c.Leader().Kill()
				enqueue(t, c.Program("app"))
			})
		})
	}
}

// Two of five voters die. Neither is removed until a replacement joins, which replaces only one of them.
func TestVoterWithoutAReplacementStays(t *testing.T) {
	scenarioOf(t, 5, nil, func(t *testing.T, c *sim.Cluster) {
		down := c.Others(c.Leader())[:2]
		down[0].Kill()
		time.Sleep(5 * time.Second)
		down[1].Kill()
		time.Sleep(11 * time.Minute)
		if !isMember(c, down[0]) || !isMember(c, down[1]) {
			t.Fatalf("got the members %v, want all five", c.Leader().Status().Members)
		}
		c.Add().Start()
		time.Sleep(30 * time.Second)
		if c.AwaitVoters(5); isMember(c, down[0]) || !isMember(c, down[1]) {
			t.Errorf("got the members %v, want all but %s", c.Leader().Status().Members, down[0])
		}
		enqueue(t, c.Program("app"))
	})
}

func slowProfile(c *raftfsm.Config) { c.Raft, _ = server.RaftProfile("slow") }

func TestSlowProfileOutlastsAStallOfAllDisks(t *testing.T) {
	scenarioOf(t, 3, slowProfile, func(t *testing.T, c *sim.Cluster) {
		leader, p := c.Leader(), c.Program("app")
		term := leader.Status().Term
		for _, m := range c.Members {
			m.SetDiskDelay(12 * time.Second)
			time.AfterFunc(time.Second, func() { m.SetDiskDelay(0) })
		}
		began := time.Now()
		enqueue(t, p)
		between(t, "a write succeeded", time.Since(began), 11*time.Second, 14*time.Second)
		if got := c.Leader().Status().Term; got != term {
			t.Errorf("got term %d, want %d", got, term)
		}
		began = time.Now()
		leader.SetDiskDelay(2 * time.Minute)
		c.Await("a successor", func() bool { return c.Leader() != leader })
		enqueue(t, p)
		c.Await("the exit of "+leader.Name, func() bool { return leader.Exit() != nil })
		between(t, "a member with a hung disk exited", time.Since(began), time.Minute, 90*time.Second)
	})
}

func TestMemberThatHasExitedIsNotHealthy(t *testing.T) {
	for name, end := range map[string]func(c *sim.Cluster, m *sim.Member){
		"killed":    func(_ *sim.Cluster, m *sim.Member) { m.Kill() },
		"host lost": func(c *sim.Cluster, m *sim.Member) { c.Isolate(m); m.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(t *testing.T, c *sim.Cluster) {
				m, api := c.Others(c.Leader())[0], rowlockv1.NewClusterServiceClient(c.Program("admin").Conn())
				healthy := func() (ids []string) {
					list, err := api.ListMembers(t.Context(), &rowlockv1.ListMembersRequest{})
					if err != nil {
						t.Fatal(err)
					}
					for _, x := range list.GetMembers() {
						if x.GetHealthy() {
							ids = append(ids, x.GetMember().GetId())
						}
					}
					return ids
				}
				c.Await("three healthy members", func() bool { return len(healthy()) == 3 })
				end(c, m)
				if got := healthy(); len(got) != 2 || slices.Contains(got, m.Name) {
					t.Errorf("%v are healthy just after the end of %s", got, m)
				}
			})
		})
	}
}

func TestRemovedMemberSaysSo(t *testing.T) {
	for name, absent := range map[string]bool{"reachable": false, "cut off at the time": true} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(t *testing.T, c *sim.Cluster) {
				const removed = "was removed from the cluster"
				m, p, heal := c.Others(c.Leader())[0], c.Program("admin"), func() {}
				if absent {
					heal = c.Isolate(m)
					time.Sleep(30 * time.Second)
				}
				if strings.Contains(c.Log(), removed) {
					t.Error("a member reports a removal before there is one")
				}
				if _, err := rowlockv1.NewClusterServiceClient(p.Conn()).RemoveMember(t.Context(), &rowlockv1.RemoveMemberRequest{Id: m.Name}); err != nil {
					t.Fatal(err)
				}
				if absent {
					time.Sleep(30 * time.Second) // the leader gives up on sending the removal
				}
				heal()
				time.Sleep(10 * time.Second)
				for where, text := range map[string]string{
					"status": m.Status().Degraded, "log": c.Log(),
					"probe": bodyOf(t.Context(), p, m.URL+"/readyz"), "response": bodyOf(t.Context(), p, m.URL+"/v1/queues"),
				} {
					if !strings.Contains(text, removed) {
						t.Errorf("the %s does not report the removal: %.200q", where, text)
					}
				}
				status, err := rowlockv1.NewClusterServiceClient(connTo(t, p, m)).GetStatus(t.Context(), &rowlockv1.GetStatusRequest{})
				if problems := status.GetProblems(); len(problems) == 0 || problems[0].GetCode() != "removed" {
					t.Errorf("got the problems %v (%v), want the removal first", problems, err)
				}
				m.Kill()
				m.Start()
				c.AwaitVoters(3)
				if s := m.Status(); s.Removed || s.Degraded != "" {
					t.Errorf("after it rejoined: got %+v", s)
				}
			})
		})
	}
}

// bodyOf returns the body of the response to a GET request, or the text of its error.
func bodyOf(ctx context.Context, p *sim.Program, url string) string {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err.Error()
	}
	response, err := p.HTTP.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return string(body)
}
