package raftfsm

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// TestLagTrackerMeasuresTime checks that lag is the time for which an entry has been missing, not the number of missing entries.
func TestLagTrackerMeasuresTime(t *testing.T) {
	var p lagTracker
	start := time.Unix(1000, 0)
	at := func(s int) time.Time { return start.Add(time.Duration(s) * time.Second) }
	if p.keepsUp(5, at(0)) || p.behind(5, at(0)) != 0 {
		t.Error("the zero lagTracker must report neither lag nor keeping up")
	}
	for i, step := range []struct {
		second      int
		own, target uint64
		behind      int
		follows     bool
	}{
		{0, 1, 1000, 0, false},      // just started
		{2, 900, 1100, 2, false},    // not caught up yet, although within the timeout
		{8, 1000, 1500, 0, false},   // reached the first target, but the leader has moved on
		{9, 1500, 2000, 0, true},    // reached a target in time
		{10, 1999, 3000, 1, true},   // in a busy cluster, always a few entries behind
		{11, 2900, 4000, 0, true},   //
		{12, 4000, 4000, 0, true},   // idle cluster
		{100, 4000, 4000, 0, true},  //
		{101, 4000, 4001, 0, true},  // one new entry, which does not arrive
		{104, 4000, 4001, 3, true},  //
		{105, 4000, 4001, 4, false}, //
		{200, 4001, 4001, 0, true},
	} {
		p.observe(step.own, step.target, at(step.second))
		if got := p.behind(step.own, at(step.second)).Round(time.Second); got != time.Duration(step.behind)*time.Second {
			t.Errorf("step %d: behind for %s", i, got)
		}
		if got := p.keepsUp(step.own, at(step.second)); got != step.follows {
			t.Errorf("step %d: follows: %v", i, got)
		}
	}
	if p.keepsUp(4001, at(211)) {
		t.Error("a member keeps up although it has not learned the leader's index for 11 s")
	}
}

// TestIdleMembersReportNoLag checks that neither internal Raft entries nor a restart leave a member of an idle cluster reported as lagging.
func TestIdleMembersReportNoLag(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) { c.ChecksumInterval = time.Hour }) // no other entries are proposed
		g.mustApply(enqueue("q", 3))
		follow := func() {
			t.Helper()
			eventually.True(t, "all follow", func() bool {
				for _, m := range g.running() {
					if c := m.Status().Condition; !c.Follows || c.Behind != 0 {
						return false
					}
				}
				list, err := g.leader().Members()
				for i := range list {
					if !list[i].Healthy || list[i].Condition == nil || !list[i].Condition.Follows {
						return false
					}
				}
				return err == nil && len(list) == 3
			})
		}
		follow()
		for range 3 {
			if err := g.leader().leadership.awaitBarrier(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		follow()
		m := g.follower()
		m.close(t)
		m = g.restart(m)
		if m.Status().Follows && m.peerMonitor.own.since.IsZero() {
			t.Error("a member reports Follows before it has polled the leader")
		}
		follow()
	})
}

// logBuffer collects a member's log output.
type logBuffer struct {
	mu    sync.Mutex // guards lines
	lines bytes.Buffer
}

func (j *logBuffer) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.lines.Write(b)
}

// matching returns the lines at or above level that contain name.
func (j *logBuffer) matching(level slog.Level, name string) (lines []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for line := range strings.Lines(j.lines.String()) {
		_, after, _ := strings.Cut(line, "level=")
		var l slog.Level
		if err := l.UnmarshalText([]byte(strings.Fields(after)[0])); err == nil && l >= level && strings.Contains(line, name) {
			lines = append(lines, line)
		}
	}
	return lines
}

// TestOutageIsLoggedOnce checks that the leader logs one warning when a member goes down and one message when it recovers, however often
// raft retries.
func TestOutageIsLoggedOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		logs := map[string]*logBuffer{}
		g := newCluster(t, 3, func(c *Config) {
			logs[c.NodeID] = &logBuffer{}
			c.Logger = slog.New(slog.NewTextHandler(logs[c.NodeID], &slog.HandlerOptions{Level: slog.LevelDebug}))
		})
		l, away, _ := g.roles()
		log := logs[l.identity.NodeID]
		address := string(away.addr)
		before := len(log.matching(slog.LevelWarn, address))
		away.close(t)
		eventually.True(t, "the leader logs the outage and raft retries", func() bool {
			return len(log.matching(slog.LevelWarn, "a member is not responding")) > 0 && len(log.matching(slog.LevelDebug, "failed to heartbeat to")) > 5
		})
		if warnings := log.matching(slog.LevelWarn, address)[before:]; len(warnings) != 1 {
			t.Errorf("got %d warnings, want 1: %q", len(warnings), warnings)
		}
		g.restart(away)
		eventually.True(t, "the leader logs the recovery", func() bool {
			return len(log.matching(slog.LevelInfo, "a member has recovered")) == 1
		})
	})
}

// TestRaftLoggerFlattensFields checks that raft's structured values are logged as strings, as log collectors require.
func TestRaftLoggerFlattensFields(t *testing.T) {
	var out bytes.Buffer
	l := newRaftLogger(slog.New(slog.NewJSONHandler(&out, nil)))
	l.Warn("rejected", "peer", raft.Server{ID: "b", Address: "b:7301"}, "follower", &raft.Raft{}, "backoff time", time.Second, "next", 7)
	for _, want := range []string{`"peer":"b"`, `"follower":"Node at  [Follower]"`, `"backoff time":"1s"`, `"next":7`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %s in %s", want, out.String())
		}
	}
}

// TestRaftLoggerDeduplicatesWarnings checks that a repeated warning is logged once per peer.
func TestRaftLoggerDeduplicatesWarnings(t *testing.T) {
	var j logBuffer
	l := newRaftLogger(slog.New(slog.NewTextHandler(&j, nil)))
	for range 50 {
		l.Error("failed to make requestVote RPC", "target", "a", "error", time.Now())
		l.Named("transport").Error("failed to make requestVote RPC", "target", "b", "error", time.Now())
		l.Warn("Election timeout reached, restarting election")
	}
	if warnings := j.matching(slog.LevelDebug, ""); len(warnings) != 3 {
		t.Errorf("%d lines: %q", len(warnings), warnings)
	}
}

// TestRaftLoggerIsQuietAboutItsOwnShutdown checks that a graceful stop does not look like a protocol error.
func TestRaftLoggerIsQuietAboutItsOwnShutdown(t *testing.T) {
	for cause, want := range map[error]int{&net.OpError{Op: "read", Err: net.ErrClosed}: 0, raft.ErrTransportShutdown: 0, io.ErrUnexpectedEOF: 1} {
		var out logBuffer
		newRaftLogger(slog.New(slog.NewTextHandler(&out, nil))).Error("failed to decode incoming command", "error", cause)
		if lines := out.matching(slog.LevelDebug, ""); len(lines) != want {
			t.Errorf("%v: got %q, want %d lines", cause, lines, want)
		}
	}
}

// TestLagIsNoProblemWithoutALeader checks that the survivor of a lost quorum is not blamed for the entries that it cannot apply.
func TestLagIsNoProblemWithoutALeader(t *testing.T) {
	simulateCluster(t, 2, nil, func(t *testing.T, g *testCluster) {
		survivor := g.members[1]
		if got := survivor.problems(time.Hour, nil, nil).String(); !strings.Contains(got, "missing log entries") {
			t.Errorf("got the problems %q with a leader, want the lag", got)
		}
		g.members[0].network.Close()
		eventually.True(t, "the lag is no longer reported", func() bool { return survivor.problems(time.Hour, nil, nil).String() == "" })
	})
}
