//go:build system

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

// testCluster wraps a cluster in methods that fail the test on errors. Where they take a member to query, they contact only that member.
type testCluster struct {
	*cluster.Cluster
	t      *testing.T
	binary string // runs the members that start next; client commands always use the current version
}

// newCluster allocates size members, of which three form the cluster. It starts none of them.
func newCluster(t *testing.T, size int, flags ...string) *testCluster {
	t.Helper()
	c := &testCluster{Cluster: cluster.ForTest(t, binary, size, flags...), t: t, binary: binary}
	c.BootstrapExpect = 3
	c.Customize = func(_ int, cmd *cluster.Command) { cmd.Path = c.binary }
	return c
}

// startCluster starts three members and waits until they are healthy voters.
func startCluster(t *testing.T, flags ...string) *testCluster {
	t.Helper()
	c := newCluster(t, 3, flags...)
	c.start(0, 1, 2)
	c.voters(0, 3)
	return c
}

func (c *testCluster) start(members ...int) {
	c.t.Helper()
	if err := c.Start(c.t.Context(), members...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) voters(through, n int) cluster.Membership {
	c.t.Helper()
	members, err := c.AwaitVoters(c.t.Context(), c.Members[through].API, n)
	if err != nil {
		c.t.Fatal(err)
	}
	return members
}

func (c *testCluster) leader(through int) int {
	c.t.Helper()
	leader, err := c.Leader(c.t.Context(), c.Members[through].API)
	if err != nil {
		c.t.Fatal(err)
	}
	return leader
}

// at runs a command against member i and returns its output.
func (c *testCluster) at(i int, args ...string) string {
	c.t.Helper()
	return must(c.t, c.Node(i), args...)
}

// connect returns a client that knows all members.
func (c *testCluster) connect() *client.Client {
	c.t.Helper()
	return dial(c.t, c.Addrs()...)
}

// TestClusterForms starts three servers concurrently. They must form one cluster in which every member serves every call.
func TestClusterForms(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	ids := map[string]bool{}
	for i := range 3 {
		ids[strings.TrimSpace(c.at(i, "enqueue", "any", "--payload", `{"n":1}`))] = true
	}
	if len(ids) != 3 {
		t.Fatalf("tasks %v", ids)
	}
	for i := range 3 {
		for id := range ids {
			c.at(i, "task", "get", id)
		}
	}
	clusters := map[string]bool{}
	for i := range 3 {
		var status struct {
			ClusterID string `json:"cluster_id"`
		}
		if err := json.Unmarshal([]byte(c.at(i, "cluster", "status", "-o", "json")), &status); err != nil {
			t.Fatal(err)
		}
		clusters[status.ClusterID] = true
	}
	if len(clusters) != 1 {
		t.Errorf("clusters %v", clusters)
	}
	// A worker needs the address of only one member, which need not be the leader.
	for i := range 3 {
		w := work(t, c.Node(i), "--queues", "any", "--exec", "cat")
		id := strings.TrimSpace(c.at((i+1)%3, "enqueue", "any"))
		third := connect(t, c.Node((i+2)%3))
		until(t, third, id, "the task is done", func(task *client.TaskInfo) bool { return task.State == client.Completed })
		stop(t, w)
	}
}

// TestTasksSurviveAKilledLeader is the end-to-end test of `make test`. The leader of three members is killed while a worker process
// runs some tasks and others wait. All must complete, and the killed member must rejoin.
func TestTasksSurviveAKilledLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	all := &process.Node{API: c.AddrList()}
	api := c.connect()
	dir := t.TempDir()
	started, release := filepath.Join(dir, "started"), filepath.Join(dir, "release")
	w := work(t, all, "--queues", "q", "--concurrency", "2", "--exec", waitingScript(t, started, release, `"$(tr a-z A-Z)"`))

	var ids []string
	add := func(n int) {
		for range n {
			ids = append(ids, enqueue(t, api, "q", fmt.Sprintf("task %d", len(ids))))
		}
	}
	add(10)
	until(t, api, ids[0], "the first task runs", isState(client.Running))
	leader := c.leader(0)
	kill(t, c.Node(leader).Process)
	add(10)
	if err := os.WriteFile(release, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for i, id := range ids {
		done := until(t, api, id, "the task completes", isState(client.Completed))
		if got, want := strings.TrimSpace(string(done.Result)), fmt.Sprintf("TASK %d", i); got != want {
			t.Errorf("task %s: got result %q, want %q", id, got, want)
		}
	}
	stop(t, w)
	c.start(leader)
	c.voters(leader, 3)
}

// TestClusterFailover repeatedly kills or freezes the leader under load, as TestKilledServerLosesNothing does with a single server.
func TestClusterFailover(t *testing.T) {
	rounds := 3
	if suite.Long() {
		rounds = 20
	}
	c := startCluster(t)
	api := c.connect()
	l := startLoad(t, api, newLedger(), 8, 4)
	for round := range rounds {
		before, done := l.counts()
		lead := c.leader(round % 3)
		if round%3 == 2 { // freeze the leader until another one is elected
			signal(t, c.Node(lead).Process, syscall.SIGSTOP)
		} else {
			kill(t, c.Node(lead).Process)
		}
		other := (lead + 1) % 3
		if _, err := c.Await(t.Context(), c.Members[other].API, func(members cluster.Membership) bool {
			return members[c.Members[other].ID].Leader || members[c.Members[(lead+2)%3].ID].Leader
		}); err != nil {
			t.Fatalf("waiting for another leader: %v", err)
		}
		cluster.Eventually(t, "progress under another leader", func(context.Context) (bool, error) {
			accepted, completed := l.counts()
			return accepted > before+20 && completed > done+20, fmt.Errorf("%d accepted, %d completed", accepted-before, completed-done)
		})
		if round%3 == 2 {
			signal(t, c.Node(lead).Process, syscall.SIGCONT)
		} else {
			c.start(lead)
		}
		c.voters(other, 3)
		l.checkRecent(t, api)
		if t.Failed() {
			t.FailNow()
		}
	}
	l.end()
	l.checkAll(t, api)
	checkNoDuplicates(t, api)
}

// TestClusterScales grows a cluster to five members under load, wipes one, restarts all, and shrinks the cluster to one member.
func TestClusterScales(t *testing.T) {
	c := newCluster(t, 5)
	c.start(0, 1, 2)
	c.voters(0, 3)
	api := c.connect()
	l := startLoad(t, api, newLedger(), 2, 2)
	c.start(3, 4)
	before := c.voters(0, 5)

	// A member whose disk was wiped rejoins with a new identity.
	stop(t, c.Node(1).Process)
	if err := os.RemoveAll(c.Members[1].DataDir); err != nil {
		t.Fatal(err)
	}
	c.start(1)
	if after := c.voters(0, 5); after["n1"].ServerID == before["n1"].ServerID {
		t.Error("the wiped member has its old identity")
	}

	// Restart the whole cluster.
	for i := range 5 {
		signal(t, c.Node(i).Process, syscall.SIGTERM)
	}
	for i := range 5 {
		if code, err := c.Node(i).Process.Wait(limited(t)); err != nil || code != 0 {
			t.Errorf("server %d: exit code %d, %v", i, code, err)
		}
	}
	c.start(0, 1, 2, 3, 4)
	c.voters(2, 5)

	for _, i := range []int{4, 3, 2, 1} {
		// Removal is refused while a member that the new quorum needs is unreachable.
		cluster.Eventually(t, "a member is removed", func(context.Context) (bool, error) {
			code, _, stderr := rowlock(t, c.Node(0), "cluster", "remove", fmt.Sprintf("n%d", i), "--yes")
			return code == 0 || strings.Contains(stderr, "no such member"), errors.New(stderr)
		})
		stop(t, c.Node(i).Process)
	}
	c.voters(0, 1)
	if code, _, stderr := rowlock(t, c.Node(0), "cluster", "remove", "n0", "--yes"); code != 4 || !strings.Contains(stderr, "only voter") {
		t.Errorf("removing the last member: exit code %d: %s", code, stderr)
	}
	l.end()
	one := connect(t, c.Node(0))
	l.checkAll(t, one)
	checkNoDuplicates(t, one)
}

// TestServerWithWorker runs a worker in the process of a server.
func TestServerWithWorker(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir(), nil, "--with-worker", "--exec", "tr a-z A-Z", "--queues", "inside")
	c := connect(t, n)
	id := enqueue(t, c, "inside", "loud")
	done := until(t, c, id, "the task is done", func(task *client.TaskInfo) bool { return task.State == client.Completed })
	if string(done.Result) != "LOUD" {
		t.Errorf("the result is %q", done.Result)
	}
	stop(t, n.Process)
	code, _, stderr := rowlock(t, n, "server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1", "--with-worker")
	if code != 2 || !strings.Contains(stderr, "--exec or --http") {
		t.Errorf("without a program: exit code %d: %s", code, stderr)
	}
}
