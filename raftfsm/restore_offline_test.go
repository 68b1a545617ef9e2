package raftfsm

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// offlineRestore is a restore, and the hosts on which its members will run.
type offlineRestore struct {
	offline.Restore
	hosts []network.Network
}

// restoreOf returns an offline restore of b into n new data directories.
func restoreOf(t *testing.T, b backup, n int) *offlineRestore {
	t.Helper()
	r := &offlineRestore{Restore: offline.Restore{
		Hash: &b.hash, Why: "a test", Logger: testLogger(t), Now: time.Now, Confirm: func(offline.Summary) error { return nil },
		Fetch: func(to *os.File) error {
			from, err := os.Open(b.path)
			if err != nil {
				return err
			}
			defer from.Close()
			_, err = io.Copy(to, from)
			return err
		},
	}}
	base := t.TempDir()
	for i := range n {
		name := string(rune('a' + i))
		host, addr := newHost(t)
		r.hosts = append(r.hosts, host)
		r.Members = append(r.Members, offline.Member{NodeID: name, Address: addr, Dir: filepath.Join(base, name)})
	}
	return r
}

// startRestored starts the members of a restored cluster.
func startRestored(t *testing.T, r *offlineRestore) *testCluster {
	t.Helper()
	g := &testCluster{t: t}
	for i, o := range r.Members {
		g.add(false, func(c *Config) {
			c.DataDir, c.NodeID, c.Network, c.RaftAddr, c.ClusterID = o.Dir, o.NodeID, r.hosts[i], o.Address, ""
		})
	}
	for _, m := range g.members {
		wait(t, m.Ready())
	}
	return g
}

// backupOfStoppedCluster returns a backup of a cluster that has since stopped, and a lease that the cluster issued.
func backupOfStoppedCluster(t *testing.T) (backup, task.Leased) {
	t.Helper()
	g := newCluster(t, 1, nil)
	g.mustApply(enqueue("q", 20))
	_, lease := g.leased()
	b := save(t, g.leader())
	g.members[0].close(t)
	return b, lease
}

// TestRestoreOffline restores a backup into clusters of one and three members.
func TestRestoreOffline(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b, lease := backupOfStoppedCluster(t)
		clusters := map[string]bool{"test": true}
		for _, n := range []int{1, 3} {
			r := restoreOf(t, b, n)
			done, err := r.Run()
			if err != nil {
				t.Fatal(err)
			}
			if clusters[done.ClusterID] || done.Timeline.ID != 1 || done.LiveTasks != b.live {
				t.Errorf("restored %+v", done)
			}
			clusters[done.ClusterID] = true
			g := startRestored(t, r)
			g.awaitTimeline(1)
			g.converge()
			if got := g.leader().Status(); got.ClusterID != done.ClusterID || len(got.Members) != n {
				t.Errorf("status %+v", got)
			}
			if r := g.mustApply(&task.Finish{Outcomes: []task.Outcome{{ID: lease.ID, Token: lease.Token}}}); r.Items[0].Code != task.StaleToken {
				t.Errorf("outcome from before the restore: got %+v, want StaleToken", r)
			}
			if is, _ := g.suspended(g.leader()); !is {
				t.Error("the cluster is not suspended")
			}
			g.mustApply(&task.ResumeCluster{})
			g.mustApply(enqueue("q", 1))
			if _, l := g.leased(); l.Token <= lease.Token {
				t.Errorf("token %d was given out before", l.Token)
			}
			if _, err := r.Run(); !errors.Is(err, store.ErrLocked) {
				t.Errorf("restore into a running member: got %v, want store.ErrLocked", err)
			}
			g.stopAll()
			if _, err := r.Run(); !errors.Is(err, store.ErrNotEmpty) {
				t.Errorf("restore into a used directory: got %v, want store.ErrNotEmpty", err)
			}
		}
	})
}

// TestInterruptedOfflineRestoreCanBeRepeated checks that no member starts from an interrupted restore, and that running the restore again
// completes it.
func TestInterruptedOfflineRestoreCanBeRepeated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b, _ := backupOfStoppedCluster(t)
		r := restoreOf(t, b, 3)
		if _, err := r.Run(); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Run(); !errors.Is(err, store.ErrNotEmpty) {
			t.Fatalf("restore into a restored directory: got %v, want store.ErrNotEmpty", err)
		}
		id, _, err := store.LoadIdentity(r.Members[0].Dir)
		if err != nil {
			t.Fatal(err)
		}
		// Simulate a crash with one directory complete, one marked as unfinished and one missing.
		mark := filepath.Join(r.Members[1].Dir, "restoring")
		if err := os.WriteFile(mark, []byte(`{"cluster_id":"`+id.ClusterID+`"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(r.Members[2].Dir); err != nil {
			t.Fatal(err)
		}
		c := testConfig(t, r.Members[1].Dir)
		c.NodeID, c.Bootstrap, c.ClusterID = r.Members[1].NodeID, false, ""
		if _, err := Open(c); !errors.Is(err, offline.ErrUnfinished) {
			t.Fatalf("a member starts from an unfinished restore: got %v, want offline.ErrUnfinished", err)
		}
		if err := offline.Recover(t.Context(), r.Members[1].Dir, "", testLogger(t), func(offline.Recovery) error { return nil }); !errors.Is(err, offline.ErrUnfinished) {
			t.Errorf("recover from an unfinished restore: got %v, want offline.ErrUnfinished", err)
		}
		if _, err := r.Run(); err != nil {
			t.Fatalf("run again: %v", err)
		}
		g := startRestored(t, r)
		g.awaitTimeline(1)
		g.converge()
	})
}

// TestFailedOfflineRestoreChangesNothing checks that a refused or failed restore leaves no state or temporary files.
func TestFailedOfflineRestoreChangesNothing(t *testing.T) {
	b, _ := backupOfStoppedCluster(t)
	no := errors.New("no")
	for name, x := range map[string]struct {
		change func(r *offline.Restore)
		want   error
	}{
		"not confirmed":                        {func(r *offline.Restore) { r.Confirm = func(offline.Summary) error { return no } }, no},
		"the state changed across the restart": {func(r *offline.Restore) { *r.Hash ^= 1 }, store.ErrHash},
		"broken off": {func(r *offline.Restore) {
			fetch := r.Fetch
			r.Fetch = func(to *os.File) error { return errors.Join(fetch(to), no) }
		}, no},
		"cut short": {func(r *offline.Restore) {
			fetch := r.Fetch
			r.Fetch = func(to *os.File) error { return errors.Join(fetch(to), to.Truncate(64<<10)) }
		}, store.ErrCorrupt},
		"no members": {func(r *offline.Restore) { r.Members = nil }, offline.ErrRefused},
		"unrelated file": {func(r *offline.Restore) {
			if err := os.MkdirAll(r.Members[0].Dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(r.Members[0].Dir, "mine"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}, store.ErrNotEmpty},
	} {
		t.Run(name, func(t *testing.T) {
			hash := b.hash
			r := restoreOf(t, backup{b.path, b.hash, b.live}, 2)
			r.Hash = &hash
			x.change(&r.Restore)
			if _, err := r.Run(); !errors.Is(err, x.want) {
				t.Fatalf("run: %v", err)
			}
			for _, m := range r.Members {
				if _, err := os.Stat(filepath.Join(m.Dir, "state.db")); err == nil {
					t.Errorf("%s has a state", m.Dir)
				}
				if entries, _ := os.ReadDir(filepath.Join(m.Dir, "incoming")); len(entries) > 0 {
					t.Errorf("%s is left", entries[0].Name())
				}
			}
		})
	}
}

// TestOfflineRestoreWithSlowClock checks that a restore on a machine whose clock is far behind does not reuse the IDs and tokens of an
// earlier restore.
func TestOfflineRestoreWithSlowClock(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b, _ := backupOfStoppedCluster(t)
		r := restoreOf(t, b, 1)
		if _, err := r.Run(); err != nil {
			t.Fatal(err)
		}
		g := startRestored(t, r)
		g.mustApply(&task.ResumeCluster{})
		b = save(t, g.leader())
		lost := g.mustApply(enqueue("q", 1)).Items[0].ID
		_, lease := g.leased()
		g.members[0].close(t)

		r = restoreOf(t, b, 1)
		r.Now = func() time.Time { return time.Now().AddDate(-25, 0, 0) }
		if _, err := r.Run(); err != nil {
			t.Fatal(err)
		}
		g = startRestored(t, r)
		g.mustApply(&task.ResumeCluster{})
		if id := g.mustApply(enqueue("q", 1)).Items[0].ID; id <= lost {
			t.Errorf("got task ID %v, want one above %v", id, lost)
		}
		if _, l := g.leased(); l.Token <= lease.Token {
			t.Errorf("got token %d, want one above %d", l.Token, lease.Token)
		}
	})
}

// TestRestoreEntryDoesNotAdvancePosition checks that a member's position stays before a restore entry until the state file is swapped.
func TestRestoreEntryDoesNotAdvancePosition(t *testing.T) {
	m := task.NewMachine()
	entry := func(c task.Command) []byte {
		return task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1}), c)
	}
	r := newReplica(m, store.Position{Index: 7, Term: 1}, &checksums{}, 0)
	if _, err := r.apply(&raft.Log{Index: 8, Term: 1, Data: entry(&task.Tick{})}, false); err != nil {
		t.Fatal(err)
	}
	out, err := r.apply(&raft.Log{Index: 9, Term: 1, Data: entry(&task.InstallImage{Timeline: 1, Term: 1})}, false)
	if err != nil {
		t.Fatal(err)
	}
	if got := r.at().Index; got != 8 || out.effects.Image.Timeline != 1 {
		t.Errorf("got position %d and image %+v, want 8 and timeline 1", got, out.effects.Image)
	}
}
