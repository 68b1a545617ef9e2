package raftfsm

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/internal/test/stored"
	"github.com/rowlock/rowlock/task"
)

// TestRestoreAdoptsTokens restores one backup of an earlier release into clusters with different histories.
func TestRestoreAdoptsTokens(t *testing.T) {
	t.Parallel()
	create := func(g *testCluster, who, name string) {
		put := &task.PutDocument{Space: task.SpaceToken, Name: name, Body: []byte(who), If: task.NoRevision}
		g.mustApply(&task.Audited{Note: task.AuditNote{Who: who, Action: name}, Command: put})
	}
	revoke := func(g *testCluster, names ...string) {
		for _, name := range names {
			g.mustApply(&task.DeleteDocument{Space: task.SpaceToken, Name: name})
		}
	}
	expect := func(t *testing.T, g *testCluster, timeline uint64, tokens, actions []string) {
		t.Helper()
		g.awaitTimeline(timeline)
		g.converge()
		for _, m := range g.running() {
			if !slices.Equal(m.names(task.SpaceToken), tokens) || !slices.Equal(m.actions(), actions) {
				t.Errorf("tokens %q and audit log %q, want %q and %q", m.names(task.SpaceToken), m.actions(), tokens, actions)
			}
			m.Inspect(func(x task.View) {
				_, before := x.AuditChain()
				if err := task.VerifyAudit(before, x.Audit(0, 100)); err != nil {
					t.Error(err)
				}
				if d, ok := x.Document(task.SpaceToken, "shared"); ok && string(d.Body) != "new" {
					t.Error("the backup replaced a token of the cluster")
				}
			})
		}
	}
	b := backup{path: filepath.Join(stored.Unpack(t, "testdata/level4-backup.zip"), "backup.db")}

	t.Run("new cluster", simulated(func(t *testing.T) {
		g := newCluster(t, 3, nil)
		create(g, "new", "shared")
		if done := g.restore(b, OnlineRestore{}); !done.Adopted || done.Tokens != 2 {
			t.Errorf("summary: %+v", done)
		}
		actions := []string{"old: mail", "old: shared", "new: shared"}
		expect(t, g, 1, []string{"mail", "shared"}, actions)
		revoke(g, "mail", "shared")
		g.restore(b, OnlineRestore{})
		expect(t, g, 2, nil, actions)
	}))
	t.Run("cluster in use", func(t *testing.T) {
		g := newCluster(t, 1, nil)
		create(g, "new", "shared")
		g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}})
		g.restore(b, OnlineRestore{})
		expect(t, g, 1, []string{"shared"}, []string{"new: shared"})
	})
	t.Run("own backup after revoking every token", func(t *testing.T) {
		g := newCluster(t, 1, nil)
		create(g, "new", "leaked")
		own := save(t, g.leader())
		revoke(g, "leaked")
		g.restore(own, OnlineRestore{})
		expect(t, g, 1, nil, []string{"new: leaked"})
	})
}
