package migration

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hibiken/asynq"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// redisCLI runs redis-cli against one server and returns its output.
func redisCLI(t *testing.T, addr string, args ...string) string {
	t.Helper()
	out, err := exec.Command("redis-cli", append([]string{"-u", "redis://" + addr}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("redis-cli %q: %v, %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// startCluster starts a Redis Cluster of three nodes, each with a third of the slots, and returns their addresses.
func startCluster(t *testing.T) (nodes [3]string) {
	t.Helper()
	const slots = 16384
	for i := range nodes {
		host, bus, _ := net.SplitHostPort(freeAddress(t))
		nodes[i] = startRedis(t, "--cluster-enabled", "yes", "--cluster-port", bus)
		redisCLI(t, nodes[i], "CLUSTER", "ADDSLOTSRANGE", fmt.Sprint(i*slots/len(nodes)), fmt.Sprint((i+1)*slots/len(nodes)-1))
		redisCLI(t, nodes[i], "CLUSTER", "SET-CONFIG-EPOCH", fmt.Sprint(i+1))
		_, port, _ := net.SplitHostPort(nodes[i])
		redisCLI(t, nodes[0], "CLUSTER", "MEET", host, port, bus)
	}
	for _, addr := range nodes {
		eventually.True(t, "the cluster is ready", func() bool { return strings.Contains(redisCLI(t, addr, "CLUSTER", "INFO"), "cluster_state:ok") })
	}
	return nodes
}

// TestImportAsynqCluster checks that the queues of all nodes are imported, whichever node's address is given.
func TestImportAsynqCluster(t *testing.T) {
	nodes := startCluster(t)
	c := asynq.NewClient(asynq.RedisClusterClientOpt{Addrs: nodes[:1]})
	defer c.Close()
	for _, queue := range []string{"mail", "default", "low"} { // one on each node
		for i := range 3 {
			put(t, c, asynq.NewTask("welcome", nil), asynq.Queue(queue), asynq.TaskID(fmt.Sprint(i)))
		}
	}
	for _, addr := range nodes {
		if redisCLI(t, addr, "DBSIZE") == "0" {
			t.Fatalf("%s has no queue", addr)
		}
	}
	s, target := serve(t)
	for _, move := range []struct {
		args   []string
		code   int
		stdout string
		stderr string
	}{
		{[]string{"--dry-run"}, 0, `"tasks":9,`, ""},
		{[]string{"--from", "post", "--dry-run"}, 4, "", `asynq has no queue "post"; its queues are`},
		{[]string{"--from", "low", "--take"}, 0, `"enqueued":3,`, ""},
		{[]string{"--take"}, 0, `"enqueued":6,`, ""},
		{[]string{"--take"}, 0, `"tasks":0,`, ""},
	} {
		for _, addr := range nodes {
			code, stdout, stderr := run(t, s, append([]string{"import", "asynq", "--redis", "redis://" + addr, "-o", "json"}, move.args...)...)
			if code != move.code || !strings.Contains(stdout, move.stdout) || !strings.Contains(stderr, move.stderr) {
				t.Errorf("%s, %q: exit code %d, %s, %s", addr, move.args, code, stdout, stderr)
			}
			if move.stdout != "" && strings.Contains(move.stdout, "enqueued") {
				break // the tasks are gone, so the other nodes would report none
			}
		}
	}
	if moved := tasks(t, target); len(moved) != 9 {
		t.Errorf("got %d imported tasks, want 9", len(moved))
	}
}

// TestImportAsynqNamesTheMaster checks that the error for a Sentinel, which has no tasks, and for a replica, which cannot delete them,
// includes the master's address.
func TestImportAsynqNamesTheMaster(t *testing.T) {
	master := startRedis(t)
	fill(t, master, 3)
	host, port, _ := net.SplitHostPort(master)
	replica := startRedis(t, "--replicaof", host+" "+port)
	eventually.True(t, "the replica has the tasks", func() bool { return redisCLI(t, replica, "LLEN", "asynq:{mail}:pending") == "3" })
	conf := filepath.Join(t.TempDir(), "sentinel.conf")
	if err := os.WriteFile(conf, []byte("sentinel monitor main "+host+" "+port+" 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	sentinel := freeAddress(t)
	_, port, _ = net.SplitHostPort(sentinel)
	watcher := exec.Command("redis-server", conf, "--sentinel", "--port", port, "--bind", "127.0.0.1")
	if err := watcher.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = watcher.Process.Kill()
		_ = watcher.Wait()
	}()
	eventually.True(t, "the Sentinel accepts connections", func() bool {
		conn, err := net.Dial("tcp", sentinel)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
	s, _ := serve(t)
	for addr, want := range map[string]string{sentinel: "this server is a Sentinel", replica: "this server is a read-only replica"} {
		code, _, stderr := run(t, s, "import", "asynq", "--redis", "redis://"+addr, "--take")
		if code == 0 || !strings.Contains(stderr, want) || !strings.Contains(stderr, master) {
			t.Errorf("exit code %d, %s; want %q and %s", code, stderr, want, master)
		}
	}
}
