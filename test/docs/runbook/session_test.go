//go:build system

package runbook

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// inNewSession makes a command the leader of a new Unix session, which its descendants inherit.
// A process group would not contain them all, because a worker starts each task in a new group.
func inNewSession(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setsid = true
}

// runSession runs a command in a new session, and then kills the processes that it left running.
func runSession(cmd *exec.Cmd) error {
	inNewSession(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	defer killSession(cmd.Process.Pid)
	return cmd.Wait()
}

// killSession kills the processes in a leader's session. On a system without /proc, it kills only
// the leader's process group. Call it as soon as the leader has exited, because the ID of an empty
// session can be reused.
func killSession(leader int) {
	_ = syscall.Kill(-leader, syscall.SIGKILL) // the group may be empty

	// A process can fork before it is killed, so repeat until a pass finds no new process.
	killed := map[int]bool{}
	for found := true; found; {
		found = false
		for _, pid := range sessionProcesses(leader) {
			if !killed[pid] {
				_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
				killed[pid] = true
				found = true
			}
		}
	}
}

// sessionProcesses returns the IDs of the processes in a leader's session, including zombies.
func sessionProcesses(leader int) []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		session, err := unix.Getsid(pid)
		if err == nil && session == leader {
			pids = append(pids, pid)
		}
	}
	return pids
}

// TestPagesLeaveNoProcesses checks each way in which a page starts programs. The program leaves a
// child in another process group, as a killed worker does.
func TestPagesLeaveNoProcesses(t *testing.T) {
	if _, err := os.Stat("/proc/self"); err != nil {
		t.Skip("the system has no /proc")
	}
	for name, start := range map[string]func(t *testing.T, commands string) error{
		"guide": func(t *testing.T, commands string) error {
			runBash(t.Context(), t, t.TempDir(), commands)
			return nil
		},
		"runbook command": func(t *testing.T, commands string) error {
			return newShell(t, deploymentWithoutMembers(t)).setup(commands)
		},
		"runbook worker": func(t *testing.T, commands string) error {
			d := deploymentWithoutMembers(t)
			defer d.killWorkers()
			return errors.Join(
				os.Mkdir(filepath.Dir(d.program()), 0o700),
				os.WriteFile(d.program(), []byte("#!/usr/bin/env bash\n"+commands), 0o700),
				d.worker("start", "w", nil),
				d.worker("wait", "w", nil),
			)
		},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()

			// The child holds a connection open until it is killed, or until the test closes it.
			const leaveChild = "exec 3<>/dev/tcp/127.0.0.1/%d; set -m; cat <&3 >/dev/null 2>&1 &"
			err = start(t, fmt.Sprintf(leaveChild, listener.Addr().(*net.TCPAddr).Port))
			if err != nil || t.Failed() {
				t.Fatalf("the commands failed: %v", err)
			}
			conn, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()

			if err := conn.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
				t.Fatal(err)
			}
			_, err = conn.Read(make([]byte, 1))
			if !errors.Is(err, io.EOF) {
				t.Errorf("the child is still running: got %v from its connection, want EOF", err)
			}
		})
	}
}

// deploymentWithoutMembers returns a deployment that can only run commands and workers.
func deploymentWithoutMembers(t *testing.T) *deployment {
	t.Helper()
	return &deployment{
		Cluster: &cluster.Cluster{},
		t:       t,
		dir:     t.TempDir(),
		names:   strings.NewReplacer(),
		real:    strings.NewReplacer(),
		workers: map[string]*process.Process{},
	}
}
