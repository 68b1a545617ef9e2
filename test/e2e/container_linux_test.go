//go:build system

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// contain changes a command so that it runs as in a container of containerMemory: in a memory cgroup of its own, if one can be created,
// and with the memory limit that a server would choose there. Without a cgroup, only watchMemory enforces the cap.
func contain(t *testing.T, cmd *cluster.Command) {
	t.Helper()
	cmd.Env = append(cmd.Env, "GOMAXPROCS=2", fmt.Sprint("GOMEMLIMIT=", containerMemory/4*3))
	group, err := process.NewCgroup(containerMemory)
	if err != nil {
		t.Logf("running without a memory cgroup: %v", err)
		return
	}
	t.Cleanup(func() { os.Remove(group) })
	const enter = `echo $$ >"$0/cgroup.procs" || echo running without a memory cgroup >&2; exec "$@"`
	cmd.Args = append([]string{"-c", enter, group, cmd.Path}, cmd.Args...)
	cmd.Path = "sh"
}

// mustContained runs a command that must succeed within containerMemory, and returns its output.
func mustContained(t *testing.T, addr string, args ...string) string {
	t.Helper()
	cmd := cluster.Command{Path: binary, Args: args, Env: []string{"ROWLOCK_ADDR=" + addr}}
	contain(t, &cmd)
	p, err := process.Start(cmd.Path, process.Options{Args: cmd.Args, Env: cmd.Env})
	if err != nil {
		t.Fatal(err)
	}
	watchMemory(t, p)
	if code, err := p.Wait(t.Context()); code != 0 || err != nil {
		t.Fatalf("rowlock %s: got exit code %d and error %v, want success", strings.Join(args, " "), code, err)
	}
	return p.Stdout.String()
}
