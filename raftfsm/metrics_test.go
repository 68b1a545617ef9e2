package raftfsm

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// scrape returns the value of each gauge and counter, and the sample count of each histogram.
func scrape(t testing.TB, r *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			switch f.GetType() {
			case dto.MetricType_GAUGE:
				out[f.GetName()] += m.GetGauge().GetValue()
			case dto.MetricType_COUNTER:
				out[f.GetName()] += m.GetCounter().GetValue()
			case dto.MetricType_HISTOGRAM:
				out[f.GetName()] += float64(m.GetHistogram().GetSampleCount())
			default:
				t.Errorf("%s is a %s", f.GetName(), f.GetType())
			}
		}
	}
	return out
}

// withRegistries returns a list of registries, and a config change that appends a new registry to it for each member.
func withRegistries(change func(c *Config)) (*[]*prometheus.Registry, func(c *Config)) {
	var all []*prometheus.Registry
	return &all, func(c *Config) {
		r := prometheus.NewRegistry()
		c.Registerer = r
		all = append(all, r)
		if change != nil {
			change(c)
		}
	}
}

// between fails the test unless the metric's value is in [low, high].
func between(t *testing.T, values map[string]float64, name string, low, high float64) {
	t.Helper()
	if v, ok := values[name]; !ok || v < low || v > high {
		t.Errorf("%s is %v (present: %v), want %v to %v", name, v, ok, low, high)
	}
}

// awaitMetrics waits until the metrics include all completed proposals. Callers receive their results before the metrics are updated.
func awaitMetrics(t *testing.T, n *Node) {
	t.Helper()
	eventually.True(t, "the metrics include all proposals", func() bool {
		return n.proposer.idle() && n.raft.CommitIndex() == n.Applied()
	})
}

func TestMetricsOfOneMember(t *testing.T) {
	r := prometheus.NewRegistry()
	c := testConfig(t, t.TempDir())
	c.Registerer = r
	begun := time.Now()
	m := startReady(t, c)
	propose(t, m.Node, enqueue("q", 1))
	awaitMetrics(t, m.Node)
	before := scrape(t, r)
	const entries = 20
	for range entries {
		propose(t, m.Node, enqueue("q", 1))
	}
	awaitMetrics(t, m.Node)
	after := scrape(t, r)
	since := func(from time.Time) float64 { return time.Since(from).Seconds() }

	between(t, after, "rowlock_raft_leader", 1, 1)
	between(t, after, "rowlock_raft_voters", 1, 1)
	between(t, after, "rowlock_raft_standbys", 0, 0)
	between(t, after, "rowlock_raft_last_contact_seconds", 0, 0)
	between(t, after, "rowlock_raft_log_age_seconds", 1e-9, since(begun))
	for _, name := range []string{
		"rowlock_raft_commit_index", "rowlock_raft_applied_index", "rowlock_raft_log_entries", "rowlock_raft_commit_seconds", "rowlock_propose_seconds",
	} {
		between(t, after, name, before[name]+entries, before[name]+2*entries)
	}
	between(t, after, "rowlock_log_entries_bytes", before["rowlock_log_entries_bytes"]+entries, 1<<20)
	between(t, after, "rowlock_log_store_seconds", before["rowlock_log_store_seconds"]+1, 1<<20)

	m.takeCheckpoint(t)
	first := scrape(t, r)["rowlock_checkpoint_last_timestamp_seconds"]
	if d := since(time.UnixMicro(int64(first * 1e6))); d < 0 || d > since(begun) {
		t.Errorf("the last checkpoint was %v s ago", d)
	}
	m.takeCheckpoint(t) // there is nothing to write, but the timestamp must advance
	if next := scrape(t, r)["rowlock_checkpoint_last_timestamp_seconds"]; next <= first {
		t.Errorf("checkpoint timestamp went from %f to %f, want an increase", first, next)
	}
	m.close(t)
	if left := scrape(t, r); len(left) != 0 {
		t.Errorf("metrics are still registered after Run: %v", left)
	}
}

func TestMetricsOfCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		registries, change := withRegistries(nil)
		begun := time.Now()
		g := newCluster(t, 3, change)
		g.mustApply(enqueue("q", 5))
		g.converge()
		scrapes := func() (all []map[string]float64) {
			for _, r := range *registries {
				all = append(all, scrape(t, r))
			}
			return all
		}
		led, before := slices.Index(g.members, g.leader()), scrapes()
		for i, m := range before {
			leader := 0.0
			if i == led {
				leader = 1
			}
			between(t, m, "rowlock_raft_leader", leader, leader)
			between(t, m, "rowlock_raft_voters", 3, 3)
			between(t, m, "rowlock_raft_standbys", 0, 0)
			between(t, m, "rowlock_raft_term", before[led]["rowlock_raft_term"], before[led]["rowlock_raft_term"])
			between(t, m, "rowlock_raft_last_contact_seconds", 0, time.Since(begun).Seconds())
			between(t, m, "rowlock_raft_log_age_seconds", 1e-9, time.Since(begun).Seconds())
		}
		g.mustApply(enqueue("q", 5))
		g.converge()
		for i, m := range scrapes() {
			for _, name := range []string{"rowlock_raft_commit_index", "rowlock_raft_applied_index", "rowlock_raft_log_entries"} {
				between(t, m, name, before[i][name]+1, before[i][name]+1000)
			}
			const commits = "rowlock_raft_commit_seconds"
			if n := m[commits] - before[i][commits]; (n > 0) != (i == led) {
				t.Errorf("member %d, with member %d leading, committed %v entries", i, led, n)
			}
		}

		g.join(g.add(false, change), false)
		eventually.True(t, "all know the standby", func() bool {
			return !slices.ContainsFunc(scrapes(), func(m map[string]float64) bool {
				return m["rowlock_raft_voters"] != 3 || m["rowlock_raft_standbys"] != 1
			})
		})

		// The leader reports the standby even if the scraper cannot reach it.
		leader := func() map[string]float64 { return scrapes()[slices.Index(g.members, g.leader())] }
		eventually.True(t, "all members are healthy", func() bool {
			m := leader()
			return m["rowlock_member_healthy"] == 4 && m["rowlock_member_silent_seconds"] == 0
		})
		g.members[3].close(t)
		eventually.True(t, "the leader misses the standby", func() bool {
			m := leader()
			return m["rowlock_member_healthy"] == 3 && m["rowlock_member_silent_seconds"] > 0
		})

		// Disconnect a follower.
		i := (slices.Index(g.members, g.leader()) + 1) % 3
		g.members[i].network.Close()
		eventually.True(t, "the time since the last contact grows", func() bool { return scrapes()[i]["rowlock_raft_last_contact_seconds"] > 0.5 })
		if s := g.members[i].raft.State(); s == raft.Leader {
			t.Errorf("the disconnected member is %s", s)
		}
	})
}

func TestMetricsOfSnapshotInstall(t *testing.T) {
	simulate(t, func(t *testing.T) {
		registries, change := withRegistries(func(c *Config) {
			c.Raft.TrailingBytes = 1
			c.Checkpoints.Interval = 20 * time.Millisecond
		})
		g := newCluster(t, 1, change)
		l := g.leader()
		eventually.True(t, "a compacted log", func() bool {
			propose(t, l.Node, enqueue("q", 1))
			first, err := l.log.FirstIndex()
			return err == nil && first > 10
		})
		begun := time.Now()
		m := g.add(false, change)
		g.link(l, m).SetRate(1 << 20) // only the transfer takes fake time
		g.join(m, true)
		g.converge()
		sent, installed := scrape(t, (*registries)[0])["rowlock_snapshot_send_seconds"], scrape(t, (*registries)[1])["rowlock_snapshot_installs_total"]
		if sent != 1 || installed != 1 {
			t.Errorf("%v snapshots were sent and %v installed, want 1", sent, installed)
		}
		for i, h := range []prometheus.Histogram{l.metrics.sendSeconds, g.members[1].metrics.installSeconds} {
			var x dto.Metric
			if err := h.Write(&x); err != nil {
				t.Fatal(err)
			}
			if s := x.GetHistogram(); s.GetSampleCount() < 1 || s.GetSampleSum() <= 0 || s.GetSampleSum() > time.Since(begun).Seconds() {
				t.Errorf("member %d: %d observations, %f s", i, s.GetSampleCount(), s.GetSampleSum())
			}
		}
	})
}
