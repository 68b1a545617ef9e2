//go:build system

package compat

import (
	"bytes"
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/cluster"
)

// The archives of these tests hold the directories n0, n1 and so on of members that were killed, and the time of the kill.

// anyAddr lets a single member listen on a free port.
const anyAddr = ""

// startKilled starts the current version on the directories of an archive, and waits until the cluster has reached its level. There is
// one Raft address for each member. Several members find each other only at the addresses that they have stored.
func startKilled(t *testing.T, name string, raftAddrs ...string) *stored {
	t.Helper()
	s := &stored{t: t, dir: extract(t, name)}
	killed, err := time.Parse(time.RFC3339, strings.TrimSpace(string(readFile(t, s.path("time")))))
	if err != nil {
		t.Fatal(err)
	}
	s.setClock(killed.Add(time.Minute))

	c := cluster.ForTest(t, binary, len(raftAddrs))
	for i, member := range c.Members {
		member.DataDir = s.path(member.ID)
		member.Raft = cmp.Or(raftAddrs[i], member.Raft)
	}
	clock := s.env[0]
	c.Customize = func(_ int, cmd *cluster.Command) { cmd.Env = append(cmd.Env, clock) }
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}

	s.env = append(s.env, "ROWLOCK_ADDR="+c.AddrList())
	s.awaitSupportedLevel()
	return s
}

// TestKilledMembersKeepTheirTasks opens directories whose logs go beyond their state files. Of three members, one missed half of the
// entries, and the leader has one that was never committed.
func TestKilledMembersKeepTheirTasks(t *testing.T) {
	t.Parallel()
	for name, members := range map[string][]string{
		"killed-0.1.0": {anyAddr},
		"three-0.1.0":  {"127.0.0.1:7940", "127.0.0.1:7941", "127.0.0.1:7942"},
		"three-0.10.0": {"127.0.0.1:7950", "127.0.0.1:7951", "127.0.0.1:7952"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startKilled(t, name, members...)
			s.checkTasks()
			s.command("enqueue", "mail")

			var checked []struct{ Hash string }
			s.decode(s.command("check", "-o", "json"), &checked) // fails if the members' hashes differ
			if len(checked) != len(members) {
				t.Errorf("%d members were checked, want %d", len(checked), len(members))
			}
		})
	}
}

// TestInterruptedRewindIsFinished opens a member that was killed after the first step of a rewind. Its tasks were enqueued with a
// delay of one day, while its clock was a year ahead.
func TestInterruptedRewindIsFinished(t *testing.T) {
	t.Parallel()
	s := startKilled(t, "rewinding-0.10.0", anyAddr)
	s.command("task", "export", "--state", "scheduled", "--to", s.path("tasks.jsonl"))

	tasks := 0
	for line := range bytes.Lines(readFile(t, s.path("tasks.jsonl"))) {
		var exported struct {
			RunAt time.Time `json:"run_at"`
		}
		s.decode(line, &exported)
		if delay := exported.RunAt.Sub(s.now); delay.Round(time.Hour) != 24*time.Hour {
			t.Fatalf("a task runs in %v, want one day: %s", delay, line)
		}
		tasks++
	}
	if tasks != 6000 {
		t.Errorf("got %d tasks, want 6000", tasks)
	}
	s.command("check")
}
