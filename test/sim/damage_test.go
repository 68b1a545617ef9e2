package sim_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// needle is the payload of a finished task. Nothing reads it unless a test does.
const needle = "needle-0123456789"

// plantNeedle runs a task with that payload, and waits until all state files have it.
func plantNeedle(t *testing.T, c *sim.Cluster, p *sim.Program) (id string) {
	t.Helper()
	receipt, err := p.Enqueue(t.Context(), client.Raw("job", []byte(`"`+needle+`"`)))
	if err != nil {
		t.Fatal(err)
	}
	_, stop := p.StartWorker(worker.Config{}, "job", succeed)
	finished(t, p, receipt.ID)
	stop()

	applied := c.Leader().Status().AppliedIndex
	for _, m := range c.Members {
		c.Await("a checkpoint", func() bool { return m.Status().DurableIndex >= applied })
	}
	return receipt.ID
}

func flipNeedle(t *testing.T, m *sim.Member, file string) {
	t.Helper()
	if !m.Damage(file, sim.Flip(needle)) {
		t.Fatalf("%s of %s does not have the needle", file, m)
	}
}

// connTo returns a connection to one member.
func connTo(t *testing.T, p *sim.Program, m *sim.Member) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+m.Addr, grpc.WithContextDialer(p.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func awaitDamaged(c *sim.Cluster, m *sim.Member) *raftfsm.Damage {
	c.Await(m.Name+" to confirm its damage", func() bool {
		damage := m.Status().Damage
		return damage != nil && damage.Confirmed
	})
	return m.Status().Damage
}

func fetch(t *testing.T, p *sim.Program, url string) string {
	t.Helper()
	response, err := p.HTTP.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

// withoutRepair runs a script on members whose operator has turned self-repair off.
func withoutRepair(t *testing.T, members int, script func(t *testing.T, c *sim.Cluster)) {
	t.Parallel()
	config := configured(func(c *server.Config) { c.NoSelfRepair = true })
	config.Members = members
	sim.Run(t, config, script)
}

func TestReadThatFindsDamageMarksTheLeader(t *testing.T) {
	withoutRepair(t, 3, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		id := plantNeedle(t, c, p)
		old := c.Leader()
		flipNeedle(t, old, "state.db")
		if _, err := p.Get(t.Context(), id); err == nil {
			t.Fatal("the damaged task was read")
		}
		between(t, "another member leads", c.Await("a successor", func() bool { return c.Leader() != old }), 0, time.Second)
		finished(t, p, id)

		awaitDamaged(c, old)
		old.Kill()
		old.Start()
		if err := old.AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		list, err := rowlockv1.NewClusterServiceClient(p.Conn()).ListMembers(t.Context(), &rowlockv1.ListMembersRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list.GetMembers() {
			damage := m.GetCondition().GetDamage()
			shown := damage.GetConfirmed() && strings.Contains(damage.GetRemedy(), "cluster rebuild")
			if shown != (m.GetMember().GetId() == old.Name) {
				t.Errorf("%s has the damage %v", m.GetMember().GetId(), damage)
			}
		}
		if !strings.Contains(fetch(t, p, old.URL+"/metrics"), "\nrowlock_damaged 1\n") {
			t.Error("the metric does not show the damage")
		}
	})
}

func TestDamagedSingleServerKeepsServingAndRefusesBackups(t *testing.T) {
	scenarioOf(t, 1, nil, func(t *testing.T, c *sim.Cluster) {
		p, m := c.Program("app"), c.Members[0]
		plantNeedle(t, c, p)
		save := backup.FromMember(rowlockv1.NewBackupServiceClient(p.Conn()))

		flipNeedle(t, m, "state.db")
		if _, err := save(t.Context()); err == nil || !strings.Contains(err.Error(), "check --repair") {
			t.Errorf("a backup returns %v, want the remedy before any data", err)
		}
		if damage := awaitDamaged(c, m); !strings.Contains(damage.Remedy, "check --repair") {
			t.Errorf("the remedy is %q", damage.Remedy)
		}
		other := enqueue(t, p, client.Queue("other"))
		p.Work(worker.Config{Queues: map[string]int{"other": 1}}, "job", succeed)
		finished(t, p, other)

		// The fault was in a cache, and is gone.
		m.Damage("state.db", sim.Flip("oeedle-0123456789"))
		between(t, "the mark was cleared", c.Await("a scrub", func() bool { return m.Status().Damage == nil }), 0, 11*time.Minute)
		state, err := save(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		state.Close()
	})
}

func TestMembersScrubDailyInTurn(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		// scrubbersAt sets the clocks ahead, and returns the members that scrub in the next minute.
		scrubbersAt := func(offset time.Duration) (names string) {
			for _, m := range c.Members {
				m.SetClock(offset)
			}
			began := time.Now().Add(offset)
			time.Sleep(70 * time.Second)
			for _, m := range c.Members {
				if m.Status().ScrubbedAt.After(began) {
					names += m.Name
				}
			}
			return names
		}
		if got := scrubbersAt(0) + "," + scrubbersAt(15*time.Minute); got != "n0,n1" {
			t.Errorf("the first two turns had the scrubs %q", got)
		}
		c.Members[0].Kill()
		c.Members[0].Start()
		if got := scrubbersAt(45*time.Minute) + "," + scrubbersAt(24*time.Hour); got != ",n0" {
			t.Errorf("the next turn of n0, and its turn a day later, had the scrubs %q", got)
		}
	})
}

func TestScrubsCanBeTurnedOff(t *testing.T) {
	scenarioOf(t, 1, func(c *raftfsm.Config) { c.ScrubEvery = -1 }, func(t *testing.T, c *sim.Cluster) {
		p, m := c.Program("app"), c.Members[0]
		id := plantNeedle(t, c, p)
		flipNeedle(t, m, "state.db")
		time.Sleep(2 * time.Minute)
		if status := m.Status(); !status.ScrubbedAt.IsZero() {
			t.Errorf("it has scrubbed at %s", status.ScrubbedAt)
		}
		p.Get(t.Context(), id)
		awaitDamaged(c, m)
	})
}

func TestLeaderWhoseSnapshotIsRejectedHandsOver(t *testing.T) {
	scenarioOf(t, 3, func(c *raftfsm.Config) { c.ScrubEvery, c.Raft.TrailingBytes = -1, 1 }, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		plantNeedle(t, c, p)
		for range 250 { // so that the log is trimmed
			enqueue(t, p)
		}
		time.Sleep(11 * time.Second)

		old := c.Leader()
		flipNeedle(t, old, "state.db")
		empty := c.Others(old)[0]
		empty.Wipe()
		empty.Start()
		awaitDamaged(c, old)
		c.Await("the replacement to get the state", func() bool { return empty.Status().DurableIndex > 250 })
	})
}

func TestRebuiltMemberNeverBootstraps(t *testing.T) {
	t.Parallel()
	expect := 3
	sim.Run(t, sim.Config{Configure: func(_ *sim.Member, c *server.Config) { c.Membership.BootstrapExpect = expect }}, func(t *testing.T, c *sim.Cluster) {
		p, m := c.Program("app"), c.Members[0]
		id := enqueue(t, p)
		cluster := m.Status().ClusterID
		m.Stop()
		rebuilt, err := offline.Rebuild(m.Dir(), m.Name, cluster, func(offline.Rebuilding) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		os.RemoveAll(rebuilt.Aside) // an operator may need the space
		for _, other := range c.Others(m) {
			other.Stop()
		}

		expect = 1
		m.Start()
		alone, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if m.AwaitReady(alone) == nil {
			t.Fatal("it has bootstrapped a second cluster")
		}
		for _, other := range c.Others(m) {
			other.Start()
		}
		c.Await("it to rejoin", func() bool { return m.Status().Follows })
		if _, err := p.Get(t.Context(), id); err != nil {
			t.Error(err)
		}
	})
}

func TestRefusalToStartNamesTheRemedy(t *testing.T) {
	for members, remedy := range map[int]string{1: "only copy of its data, so restore a backup, or repair it", 3: "have the data, so run: rowlock cluster rebuild"} {
		t.Run(remedy[:4], func(t *testing.T) {
			withoutRepair(t, members, func(t *testing.T, c *sim.Cluster) {
				m := c.Members[0]
				plantNeedle(t, c, c.Program("app"))
				m.Stop()
				breakLog(m)
				m.Start()
				if err := m.AwaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), remedy) {
					t.Errorf("got %v", err)
				}

				// Without the state file, the members are unknown.
				breakStateFile(m)
				m.Start()
				if err := m.AwaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), "see what is lost: rowlock check --repair") {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

func TestAlertReportsDamageUntilItIsGone(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		plantNeedle(t, c, p)
		var last atomic.Value
		url := c.Program("chat").Serve(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			last.Store(string(body))
		})
		await := func(text string) {
			c.Await(text, func() bool { body, _ := last.Load().(string); return strings.Contains(body, text) })
		}
		put := &rowlockv1.PutAlertRequest{Name: "all", QueueWarnings: true, Url: url}
		if _, err := rowlockv1.NewAlertServiceClient(p.Conn()).PutAlert(t.Context(), put); err != nil {
			t.Fatal(err)
		}

		others := c.Others(c.Leader())
		others[1].Kill() // so that the repair must wait
		flipNeedle(t, others[0], "state.db")
		await("member " + others[0].Name + ": its files are damaged")
		others[1].Start()
		awaitRepaired(c, others[0])
		time.Sleep(alert.RepairedFor + alert.ResolveDelay)
		await(`"status":"resolved"`)
	})
}

func TestAlertReportsAQuickRepairOnce(t *testing.T) {
	for _, file := range []string{"state.db", "raft-log/*.wal"} {
		t.Run(file, func(t *testing.T) {
			withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
				p := c.Program("app")
				plantNeedle(t, c, p)
				m := c.Others(c.Leader())[0]
				flipNeedle(t, m, file)
				awaitRepaired(c, m) // before any alert has seen the damage

				var reports atomic.Int32
				url := c.Program("chat").Serve(func(_ http.ResponseWriter, r *http.Request) {
					if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), m.Name+": it has repaired") {
						reports.Add(1)
					}
				})
				put := &rowlockv1.PutAlertRequest{Name: "all", QueueWarnings: true, Url: url}
				if _, err := rowlockv1.NewAlertServiceClient(p.Conn()).PutAlert(t.Context(), put); err != nil {
					t.Fatal(err)
				}
				time.Sleep(3 * alert.LookEvery)
				if n := reports.Load(); n != 1 {
					t.Errorf("got %d notifications, want 1", n)
				}
			})
		})
	}
}
