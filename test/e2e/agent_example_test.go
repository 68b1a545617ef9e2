//go:build system && examples

package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestAgentExample runs four turns of the agent, which are approved, rejected, failed and cancelled. The worker is killed in the second.
func TestAgentExample(t *testing.T) {
	t.Parallel()
	program, err := process.BuildTool(t.Context(), t.TempDir(), "./examples/go/agent")
	if err != nil {
		t.Fatal(err)
	}
	members := newCluster(t, 1, "--session-ttl", "2s")
	members.BootstrapExpect = 1
	members.start(0)
	members.voters(0, 1)
	c := connect(t, members.Node(0))
	send := func(args ...string) {
		members.at(0, append([]string{"task", "send", "--queue", "agents", "--unique-key", "ada"}, args...)...)
	}
	for _, city := range []string{"Paris", "Paris", "Rome", "Atlantis", "Oslo"} {
		send("inbox", "--payload", `"`+city+`"`, "--message-id", city, "--start", "--kind", "agent")
	}
	send("approval-1", "--payload", "true")
	send("approval-3", "--payload", "true")
	last, err := c.SendByKey(limited(t), "agents", "ada", "approval-2", false)
	if err != nil {
		t.Fatal(err)
	}
	id := last.TaskID

	agent := &example{program: program, log: filepath.Join(t.TempDir(), "agent.log")}
	agent.start(t, members.AddrList())
	cluster.Eventually(t, "the second turn has started", func(context.Context) (bool, error) {
		log, err := os.ReadFile(agent.log)
		return strings.Contains(string(log), "planning Rome"), err
	})
	kill(t, agent.worker)
	agent.start(t, members.AddrList())
	until(t, c, id, "the last turn waits", func(task *client.TaskInfo) bool { return slices.Contains(task.WaitingFor, "approval-4") })
	members.at(0, "task", "cancel", id, "--grace", "10m")
	task := until(t, c, id, "the task has finished", func(task *client.TaskInfo) bool { return task.State.Ended() })
	if task.State != client.Cancelled || task.Unreceived != 0 || task.StepCount > 6 {
		t.Errorf("the task is %s with %d unreceived messages and %d entries, want cancelled with 0 and at most 6: %v",
			task.State, task.Unreceived, task.StepCount, task.Errors)
	}

	log, err := os.ReadFile(agent.log)
	if err != nil {
		t.Fatal(err)
	}
	// Only the step that was running at the kill may run again, and then with the same key.
	lines := slices.Collect(strings.Lines(strings.ReplaceAll(string(log), id, "ID")))
	want := `ID/turn/plan planning Paris
ID/turn/reserve reserve Hotel Paris
ID/turn/book book Hotel Paris
ID.1/turn/plan planning Rome
ID.1/turn/reserve reserve Hotel Rome
ID.1/turn/release release Hotel Rome
ID.2/turn/plan planning Atlantis
ID.2/turn/reserve reserve Hotel Atlantis
ID.2/turn/release release Hotel Atlantis
ID.3/turn/plan planning Oslo
ID.3/turn/reserve reserve Hotel Oslo
ID.3/turn/release release Hotel Oslo
`
	if distinct := slices.Compact(slices.Clone(lines)); strings.Join(distinct, "") != want || len(lines) > len(distinct)+1 {
		t.Errorf("got\n%swant, with at most one repeated line,\n%s", strings.Join(lines, ""), want)
	}
}
