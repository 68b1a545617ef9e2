//go:build system

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/test/cluster"
	"github.com/rowlock/rowlock/test/process"
)

// contain changes a command so that it runs as in a container of containerMemory: in a memory cgroup of its own, if one can be created,
// and with the memory limit that a server would choose there. Without a cgroup, only watchMemory enforces the cap.
func contain(t *testing.T, cmd *cluster.Command) {
	t.Helper()
	cmd.Env = append(cmd.Env, "GOMAXPROCS=2", fmt.Sprint("GOMEMLIMIT=", containerMemory/4*3))
	group, err := newCgroup(t)
	if err != nil {
		t.Logf("running without a memory cgroup: %v", err)
		return
	}
	const enter = `echo $$ >"$0/cgroup.procs" || echo running without a memory cgroup >&2; exec "$@"`
	cmd.Args = append([]string{"-c", enter, group, cmd.Path}, cmd.Args...)
	cmd.Path = "sh"
}

// newCgroup creates a cgroup of version 1 or 2 below this process's own, and removes it when the test ends.
func newCgroup(t *testing.T) (dir string, err error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	parent, limit := "", ""
	for line := range strings.Lines(string(own)) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case fields[1] == "memory":
			parent, limit = filepath.Join("/sys/fs/cgroup/memory", fields[2]), "memory.limit_in_bytes"
		case fields[1] == "" && parent == "":
			parent, limit = filepath.Join("/sys/fs/cgroup", fields[2]), "memory.max"
		}
	}
	if parent == "" {
		return "", errors.New("this process is in none")
	}
	if dir, err = os.MkdirTemp(parent, "rowlock-test-"); err != nil { //nolint:usetesting // it is a cgroup
		return "", err
	}
	t.Cleanup(func() { os.Remove(dir) })
	file, err := os.OpenFile(filepath.Join(dir, limit), os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(strconv.Itoa(containerMemory))
	return dir, errors.Join(err, file.Close())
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
