package sim_test

import (
	"crypto/sha256"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/test/sim"
)

// withRepair runs a script on members that scrub every two seconds and repair themselves.
func withRepair(t *testing.T, config sim.Config, script func(t *testing.T, c *sim.Cluster)) {
	t.Parallel()
	more := config.Configure
	config.Configure = func(m *sim.Member, c *server.Config) {
		c.Node.ScrubEvery = 2 * time.Second
		c.Node.Checkpoints.Interval = 100 * time.Millisecond
		if more != nil {
			more(m, c)
		}
	}
	sim.Run(t, config, script)
}

func configured(configure func(c *server.Config)) sim.Config {
	return sim.Config{Configure: func(_ *sim.Member, c *server.Config) { configure(c) }}
}

// awaitRepaired waits until a member's repair is in the audit log and a later scrub has passed, and returns its action.
func awaitRepaired(c *sim.Cluster, m *sim.Member) (action string) {
	c.Await(m.Name+" to repair itself", func() bool {
		note, status := store.LastRepair(m.Dir()), m.Status()
		return note != nil && note.Audited && status.ScrubbedAt.After(note.At) && status.Damage == nil
	})
	return store.LastRepair(m.Dir()).Action
}

// awaitWaiting waits until a running member says that its repair waits for the given reason.
func awaitWaiting(c *sim.Cluster, m *sim.Member, reason string) {
	c.Await(m.Name+" to wait because "+reason, func() bool {
		damage := m.Status().Damage
		return damage != nil && strings.Contains(damage.Remedy, "self-repair is waiting") && strings.Contains(damage.Remedy, reason)
	})
}

func breakStateFile(m *sim.Member) { m.Damage("state.db", func(contents []byte) { clear(contents) }) }

func breakLog(m *sim.Member) { m.Damage("raft-log/*.wal", func(contents []byte) { contents[9] ^= 1 }) }

func asides(m *sim.Member) []string {
	found, _ := filepath.Glob(filepath.Join(m.Dir(), "aside-*"))
	return found
}

// secured returns a cluster that requires a token, and also TLS if asked.
func secured(t *testing.T, withTLS bool) sim.Config {
	dir := t.TempDir()
	file := func(name string, contents []byte) string {
		os.WriteFile(filepath.Join(dir, name), contents, 0o600)
		return filepath.Join(dir, name)
	}
	token := strings.Repeat("0123456789", 5)
	bootstrap, err := access.ReadBootstrap(file("token", []byte(token)))
	if err != nil {
		t.Fatal(err)
	}
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	authority, ca, err := cert.NewAuthority("test", start, 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	return sim.Config{
		Configure: func(m *sim.Member, c *server.Config) {
			c.API.Bootstrap = bootstrap
			if !withTLS {
				return
			}
			host, _, _ := net.SplitHostPort(m.Addr)
			pair, issueErr := authority.Issue(cert.Request{Identity: cert.Identity{Member: true}, Hosts: []string{host}, Valid: 100 * time.Hour}, start)
			files, err := cert.OpenMember(cert.Config{Cert: file(m.Name+".crt", pair.Cert), Key: file(m.Name+".key", pair.Key), CA: file("ca", ca.Cert)})
			if err = errors.Join(issueErr, err); err != nil {
				panic(err)
			}
			c.Security = &cert.Security{Files: files}
		},
		ConfigureClient: func(_ *sim.Program, c *client.Config) {
			c.CallCredentials = client.Token(func() (string, error) { return token, nil }, true)
			if withTLS {
				files, _ := cert.Open(cert.Config{CA: file("ca", ca.Cert)})
				c.TransportCredentials = files.Credentials()
			}
		},
	}
}

func TestRunningMemberRepairsItselfInPlace(t *testing.T) {
	for name, test := range map[string]struct {
		config       sim.Config
		file, action string
	}{
		"state file":        {sim.Config{}, "state.db", "replaced the state file"},
		"TLS and tokens":    {secured(t, true), "state.db", "replaced the state file"},
		"tokens alone":      {secured(t, false), "state.db", "replaced the state file"},
		"five voters":       {sim.Config{Members: 5}, "state.db", "replaced the state file"},
		"leaves on stop":    {configured(func(c *server.Config) { c.Membership.LeaveOnStop = true }), "state.db", "replaced the state file"},
		"log":               {sim.Config{}, "raft-log/*.wal", "dropped the log"},
		"log of one server": {sim.Config{Members: 1}, "raft-log/*.wal", "dropped the log"},
		"log in bolt":       {configured(func(c *server.Config) { c.Node.LogKind = store.LogBolt }), "raft.db", "dropped the log"},
		"log in bolt, and the state file": {
			configured(func(c *server.Config) { c.Node.LogKind = store.LogBolt }), "*.db", "replaced the state file",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRepair(t, test.config, func(t *testing.T, c *sim.Cluster) {
				p := c.Program("app")
				id := plantNeedle(t, c, p)
				m := c.Leader()
				before := m.Status().ServerID

				flipNeedle(t, m, test.file)
				if action := awaitRepaired(c, m); action != test.action {
					t.Errorf("it has %s", action)
				}
				if now := m.Status(); now.ServerID != before || strings.Contains(c.Log(), "membership changed") {
					t.Errorf("%s has left the cluster, and is now %s", before, now.ServerID)
				}
				finished(t, p, id)

				list, err := rowlockv1.NewAccessServiceClient(p.Conn()).ListAudit(t.Context(), &rowlockv1.ListAuditRequest{})
				if err != nil {
					t.Fatal(err)
				}
				if last := list.GetRecords()[0]; last.GetAction() != "repair member" || last.GetTarget() != m.Name {
					t.Errorf("the last audit record is %v", last)
				}
			})
		})
	}
}

func TestMemberThatCannotStartRepairsItself(t *testing.T) {
	remove := func(name string) func(*testing.T, *sim.Member) {
		return func(_ *testing.T, m *sim.Member) { os.RemoveAll(filepath.Join(m.Dir(), name)) }
	}
	for name, test := range map[string]struct {
		config sim.Config
		damage func(*testing.T, *sim.Member)
		leaves bool
	}{
		"state file":          {sim.Config{}, func(_ *testing.T, m *sim.Member) { breakStateFile(m) }, false},
		"state file with TLS": {secured(t, true), func(_ *testing.T, m *sim.Member) { breakStateFile(m) }, false},
		"log":                 {sim.Config{}, func(_ *testing.T, m *sim.Member) { breakLog(m) }, true},
		"vote with TLS":       {secured(t, true), func(_ *testing.T, m *sim.Member) { m.Damage("raft.db", sim.Flip("CurrentTerm")) }, true},
		"identity and tokens": {secured(t, false), remove("identity.json"), true},
	} {
		t.Run(name, func(t *testing.T) {
			withRepair(t, test.config, func(t *testing.T, c *sim.Cluster) {
				p, m := c.Program("app"), c.Members[0]
				id := plantNeedle(t, c, p)
				before := m.Status().ServerID
				m.Stop()

				// The operator keeps the files of an earlier 'rowlock cluster rebuild'.
				kept := filepath.Join(m.Dir(), "aside-19990101T000000.000Z")
				os.MkdirAll(filepath.Join(kept, "raft-log"), 0o700)

				test.damage(t, m)
				m.Start()
				awaitRepaired(c, m)
				c.AwaitVoters(3)
				if now := m.Status().ServerID; (now != before) != test.leaves {
					t.Errorf("%s is now %s", before, now)
				}
				if found := asides(m); len(found) != 1 || found[0] != kept {
					t.Errorf("got the directories %s, want only the operator's", found)
				}
				finished(t, p, id)
			})
		})
	}
}

func TestRunningMemberRepairsItsIdentityButNotItsVote(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		others := c.Others(c.Leader())
		os.Remove(store.Dir(others[0].Dir()).Identity())
		others[1].Damage("raft.db", sim.Flip("CurrentTerm"))
		if action := awaitRepaired(c, others[0]); action != "rewrote the identity" {
			t.Errorf("it has %s", action)
		}
		awaitWaiting(c, others[1], "cannot repair its vote")
	})
}

func TestMemberWhoseDirectoryHasVanishedRejoins(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		id := plantNeedle(t, c, p)
		for i, m := range c.Others(c.Leader()) {
			os.RemoveAll(m.Dir())
			if i == 1 { // the mount point of a volume remains
				os.Mkdir(m.Dir(), 0o700)
			}
			awaitRepaired(c, m)
			c.AwaitVoters(3)
		}
		finished(t, p, id)
	})
}

func TestRemedyForAVanishedDirectoryIsARestart(t *testing.T) {
	withoutRepair(t, 3, func(t *testing.T, c *sim.Cluster) {
		m := c.Others(c.Leader())[0]
		os.RemoveAll(m.Dir())
		if remedy := awaitDamaged(c, m).Remedy; remedy != "restart the member with --join" {
			t.Errorf("the remedy is %q", remedy)
		}
	})
}

func TestRepairNeverCostsTheQuorum(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		plantNeedle(t, c, p)
		leader := c.Leader()
		damaged, dead := c.Others(leader)[0], c.Others(leader)[1]

		dead.Kill()
		flipNeedle(t, damaged, "state.db")
		awaitWaiting(c, damaged, "voters would be healthy")
		keepsLeading(t, c, leader, 10*time.Second)
		enqueue(t, p)

		dead.Start()
		awaitRepaired(c, damaged)
		if fetches := strings.Count(c.Log(), "fetching a copy of the state"); fetches != 1 {
			t.Errorf("it has fetched %d copies", fetches)
		}
	})
}

func TestRestartWaitsForAMemberThatFailsDuringItsDelay(t *testing.T) {
	withRepair(t, configured(func(c *server.Config) { c.ShutdownDelay = 3 * time.Second }), func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		others := c.Others(c.Leader())
		flipNeedle(t, others[0], "state.db")
		c.Await("the claim", func() bool { return strings.Contains(c.Log(), "self-repair: restarting") })

		others[1].Kill()
		time.Sleep(10 * time.Second)
		if store.LastRepair(others[0].Dir()) != nil {
			t.Error("it has restarted while the cluster needed it")
		}
		others[1].Start()
		awaitRepaired(c, others[0])
	})
}

func TestRepairDoesNotCountOnARetiringMember(t *testing.T) {
	withRepair(t, configured(func(c *server.Config) { c.ShutdownDelay = 20 * time.Second }), func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		others := c.Others(c.Leader())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			others[1].Stop()
		}()
		flipNeedle(t, others[0], "state.db")
		<-stopped
		if strings.Contains(c.Log(), "self-repair: restarting") {
			t.Error("it has begun its restart while another member was stopping")
		}
		others[1].Start()
		awaitRepaired(c, others[0])
	})
}

func TestOnlyVoterRepairsItselfFromAStandby(t *testing.T) {
	config := configured(func(c *server.Config) { c.Node.MaxVoters = 1 })
	config.Members = 1
	withRepair(t, config, func(t *testing.T, c *sim.Cluster) {
		p, voter, standby := c.Program("app"), c.Members[0], c.Add()
		standby.Start()
		c.Await("the standby", func() bool { return len(voter.Status().Members) == 2 })
		id := plantNeedle(t, c, p)

		standby.Stop()
		flipNeedle(t, voter, "state.db")
		if remedy := awaitDamaged(c, voter).Remedy; !strings.Contains(remedy, "promote a standby") {
			t.Errorf("the remedy is %q, although a standby has the data", remedy)
		}
		standby.Start()
		awaitRepaired(c, voter)
		finished(t, p, id)
	})
}

func TestStandbyWithoutTheStateIsNoCopy(t *testing.T) {
	withRepair(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		p, voter := c.Program("app"), c.Members[0]
		plantNeedle(t, c, p)
		erase := &rowlockv1.VacuumMemberRequest{Erase: true} // so that a new member needs the state file
		stream, err := rowlockv1.NewMaintenanceServiceClient(p.Conn()).VacuumMember(t.Context(), erase)
		for err == nil {
			_, err = stream.Recv()
		}
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		flipNeedle(t, voter, "state.db")
		awaitDamaged(c, voter)

		c.Add().Start()
		c.Await("the standby", func() bool { return len(voter.Status().Members) == 2 })
		awaitWaiting(c, voter, "has not received the state")
		if remedy := voter.Status().Damage.Remedy; !strings.Contains(remedy, "check --repair") {
			t.Errorf("the remedy is %q, although the standby is empty", remedy)
		}
	})
}

func TestOneOfTwoVotersDoesNotRestart(t *testing.T) {
	withRepair(t, sim.Config{Members: 2}, func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		flipNeedle(t, c.Members[0], "state.db")
		awaitWaiting(c, c.Members[0], "add a third voter")
	})
}

func TestTwoDamagedMembersRestartOneAfterTheOther(t *testing.T) {
	withRepair(t, configured(func(c *server.Config) { c.ShutdownDelay = time.Second }), func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		leader := c.Leader()
		term := leader.Status().Term
		for _, m := range c.Others(leader) {
			flipNeedle(t, m, "state.db")
		}
		var times []time.Time
		for _, m := range c.Others(leader) {
			awaitRepaired(c, m)
			times = append(times, store.LastRepair(m.Dir()).At)
		}
		if apart := times[0].Sub(times[1]).Abs(); apart < time.Second || leader.Status().Term != term {
			t.Errorf("they restarted %s apart, and the term rose by %d", apart, leader.Status().Term-term)
		}
	})
}

func TestOnlyHoldersOfTasksRepairThemselvesWithoutALeader(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		plantNeedle(t, c, p)
		late := c.Others(c.Leader())[0]
		late.Stop()
		id := enqueue(t, p)
		for _, m := range c.Others(late) {
			m.Kill()
			breakStateFile(m)
		}

		for _, m := range c.Members {
			m.Start()
		}
		for _, m := range c.Others(late) {
			awaitRepaired(c, m)
		}
		if _, err := p.Get(t.Context(), id); err != nil {
			t.Error(err)
		}
	})
}

func TestMembersThatAreAllDamagedWait(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		plantNeedle(t, c, p)
		for i, m := range c.Members {
			m.Kill()
			breakStateFile(m)
			if i > 0 {
				breakLog(m)
			}
		}
		for _, m := range c.Members {
			m.Start()
		}

		time.Sleep(30 * time.Second)
		for _, m := range c.Members {
			status, err := rowlockv1.NewClusterServiceClient(connTo(t, p, m)).GetStatus(t.Context(), &rowlockv1.GetStatusRequest{})
			if !strings.Contains(status.GetDegraded(), "self-repair is waiting: no other member responds") || len(asides(m)) > 0 {
				t.Errorf("%s reports %v and %v, and has set aside %s", m, status, err, asides(m))
			}
			if got := fetch(t, p, m.URL+"/healthz"); got != "ok\n" {
				t.Errorf("the liveness probe of %s returns %q", m, got)
			}
		}
	})
}

func TestMemberRepairsItselfOnceADay(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		m := c.Others(c.Leader())[0]
		flipNeedle(t, m, "state.db")
		awaitRepaired(c, m)
		m.Kill()
		m.Start()

		flipNeedle(t, m, "state.db")
		awaitWaiting(c, m, "once a day")
		for _, m := range c.Members {
			m.SetClock(24 * time.Hour)
		}
		c.Await("the second repair", func() bool { return m.Status().Damage == nil })
	})
}

func TestRepairWaitsForRoomForTheCopy(t *testing.T) {
	config := sim.Config{Configure: func(m *sim.Member, c *server.Config) {
		if m.Name == "n2" {
			c.Node.MinFree = 1 << 60
		}
	}}
	withRepair(t, config, func(t *testing.T, c *sim.Cluster) {
		p, m := c.Program("app"), c.Members[2]
		c.Await("a leader with space", func() bool { return c.Leader() != m })
		id := plantNeedle(t, c, p)
		flipNeedle(t, m, "state.db")
		time.Sleep(5 * time.Second)
		if !m.Status().ScrubbedAt.IsZero() {
			t.Error("it has scrubbed although space is low")
		}

		rowlockv1.NewTaskServiceClient(connTo(t, p, m)).GetTask(t.Context(), &rowlockv1.GetTaskRequest{Id: id, Stale: true})
		awaitWaiting(c, m, "before a copy of the state fits")
	})
}

func TestOnlineRestoreDuringARepair(t *testing.T) {
	withRepair(t, configured(func(c *server.Config) { c.ShutdownDelay = 5 * time.Second }), func(t *testing.T, c *sim.Cluster) {
		p := c.Program("app")
		id := plantNeedle(t, c, p)
		m := c.Others(c.Leader())[0]
		conn := connTo(t, p, c.Leader())
		state, err := backup.FromMember(rowlockv1.NewBackupServiceClient(conn))(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		image, _ := io.ReadAll(state)
		state.Close()
		later := enqueue(t, p)

		flipNeedle(t, m, "state.db")
		c.Await("the copy", func() bool { return m.Status().Restarting })
		sum := sha256.Sum256(image)
		stream, _ := rowlockv1.NewRestoreServiceClient(conn).RestoreCluster(t.Context())
		header := &rowlockv1.RestoreHeader{Size: uint64(len(image)), Sha256: sum[:], ClusterId: m.Status().ClusterID}
		stream.Send(&rowlockv1.RestoreClusterRequest{Part: &rowlockv1.RestoreClusterRequest_Header{Header: header}})
		stream.Send(&rowlockv1.RestoreClusterRequest{Part: &rowlockv1.RestoreClusterRequest_Data{Data: image}})
		if _, err := stream.CloseAndRecv(); err != nil {
			t.Fatal(err)
		}

		c.Await("the restart", func() bool { status := m.Status(); return !status.Restarting && status.Follows && status.Damage == nil })
		tasks := rowlockv1.NewTaskServiceClient(connTo(t, p, m))
		_, ofOld := tasks.GetTask(t.Context(), &rowlockv1.GetTaskRequest{Id: id, Stale: true})
		_, ofLater := tasks.GetTask(t.Context(), &rowlockv1.GetTaskRequest{Id: later, Stale: true})
		if ofOld != nil || ofLater == nil {
			t.Errorf("the task of the backup returns %v, and the later one %v", ofOld, ofLater)
		}
	})
}

// awaitStatus waits until a member that has not started reports the given text.
func awaitStatus(t *testing.T, c *sim.Cluster, m *sim.Member, text string) {
	api := rowlockv1.NewClusterServiceClient(connTo(t, c.Program("doctor"), m))
	c.Await(m.Name+" to report "+text, func() bool {
		status, _ := api.GetStatus(t.Context(), &rowlockv1.GetStatusRequest{})
		return strings.Contains(status.GetDegraded(), text)
	})
}

// A member without its identity has only --join, which may name another cluster with the same node IDs.
func TestMemberWithoutIdentityTakesNoOtherMembersPlace(t *testing.T) {
	config := sim.Config{Configure: func(m *sim.Member, c *server.Config) {
		if m.Name == "n3" {
			c.Node.NodeID = "n1"
		}
	}}
	withRepair(t, config, func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		founders, original := c.Members, c.Members[1]
		original.Stop()
		stranger := c.Add()
		os.CopyFS(stranger.Dir(), os.DirFS(original.Dir()))
		os.Remove(store.Dir(stranger.Dir()).Identity())
		original.Start()
		c.Await("the original", func() bool { return original.Status().Follows })
		time.Sleep(time.Second) // for the leader's poll

		stranger.Start()
		awaitStatus(t, c, stranger, "member n1 is running")

		stranger.Kill()
		for _, m := range founders {
			m.Wipe()
		}
		for _, m := range founders {
			m.Start()
		}
		c.AwaitVoters(3)
		original.Stop()
		stranger.Start()
		awaitStatus(t, c, stranger, "none of the members in this member's state")

		stranger.Kill()
		breakStateFile(stranger)
		stranger.Start()
		awaitStatus(t, c, stranger, "no intact file shows")
		if !isMember(c, original) || strings.Contains(c.Log(), "fetching a copy") {
			t.Error("the stranger has removed n1, or copied the state")
		}
	})
}

func TestNewerFormatIsNotRepaired(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		m := c.Members[0]
		m.Stop()
		os.WriteFile(store.Dir(m.Dir()).Identity(), []byte(`{"format": 2, "member": "n0"}`), 0o600)
		m.Start()
		if err := m.AwaitReady(t.Context()); !errors.Is(err, store.ErrFormat) || len(asides(m)) > 0 {
			t.Errorf("got %v, and it has set aside %s", err, asides(m))
		}
	})
}

func TestDamageThatEndedTheServerIsRepairedBeforeItsStart(t *testing.T) {
	withRepair(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
		plantNeedle(t, c, c.Program("app"))
		m := c.Members[0]
		m.Stop()
		flipNeedle(t, m, "state.db")
		store.SetDamageMark(m.Dir(), &store.DamageMark{Problem: "a checkpoint failed", Fatal: true})
		m.Start()
		awaitRepaired(c, m)
		if strings.Contains(c.Log(), "self-repair: restarting") {
			t.Error("it has first started with the damaged file")
		}

		// With a damaged old entry too, it can still start, and so must not leave.
		m = c.Members[1]
		m.Stop()
		flipNeedle(t, m, "state.db")
		flipNeedle(t, m, "raft-log/*.wal")
		store.SetDamageMark(m.Dir(), &store.DamageMark{Problem: "a checkpoint failed", Fatal: true})
		m.Start()
		if action := awaitRepaired(c, m); action != "replaced the state file" {
			t.Errorf("it has %s", action)
		}
	})
}
