package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

func TestSecondSignalKillsPrograms(t *testing.T) {
	t.Parallel()
	s := started(t, "dev")
	defer s.stop()
	dir := t.TempDir()
	// sleeper returns a command that writes its process ID to a file.
	sleeper := func(name string) string {
		return fmt.Sprintf(`sh -c 'echo $$ >%s; exec sleep 300'`, filepath.Join(dir, name))
	}
	pidOf := func(name string) (pid int) {
		eventually.True(t, name+" has started", func() bool {
			text, _ := os.ReadFile(filepath.Join(dir, name))
			pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
			return pid != 0
		})
		return pid
	}
	isAlive := func(pid int) bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err == nil && strings.Contains(string(stat), "(sleep) ") && !strings.Contains(string(stat), ") Z ")
	}
	enqueue := func(command string) string {
		payload := fmt.Sprintf(`{"command": %q}`, command)
		return strings.TrimSpace(mustRun(t, s.API, "enqueue", "cron", "--kind", "command", "--max-attempts", "1", "--payload", payload))
	}

	ended := enqueue(sleeper("job") + " &")
	running := enqueue(fmt.Sprintf("setsid %s & timeout 300 %s & rowlock step exec a -- %s", sleeper("daemon"), sleeper("timed"), sleeper("step")))
	worker := startProcess(t, "worker", "--crontab", "--crontab-without-tokens", "--addr", s.API)
	mustRun(t, s.API, "task", "wait", "--wait-timeout", "1m", ended)
	pids := map[string]int{}
	for _, name := range []string{"job", "daemon", "timed", "step"} {
		pids[name] = pidOf(name)
		eventually.True(t, name+" sleeps", func() bool { return isAlive(pids[name]) })
	}
	defer func() {
		for _, pid := range pids {
			if isAlive(pid) {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
	}()

	if err := worker.signalUntilExit(t, syscall.SIGTERM); err == nil || !strings.Contains(err.Error(), "terminated") {
		t.Errorf("got %v, want termination by SIGTERM", err)
	}
	eventually.True(t, "the program is killed", func() bool { return !isAlive(pids["timed"]) && !isAlive(pids["step"]) })
	if !isAlive(pids["job"]) || !isAlive(pids["daemon"]) {
		t.Error("the background job or the daemon was killed")
	}
	if out := mustRun(t, s.API, "task", "get", running, "-o", "json"); !strings.Contains(out, `"state": "running"`) {
		t.Errorf("the kill was reported as an outcome: %s", out)
	}
}
