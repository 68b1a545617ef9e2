package exec

import (
	"bufio"
	"fmt"
	"os/exec"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// TestSignalWaitsForTheProgram uses a shell as the step command. Its child is a subshell at first, and then executes a program.
func TestSignalWaitsForTheProgram(t *testing.T) {
	t.Parallel()
	shell := exec.CommandContext(t.Context(), "sh", "-c", "(echo forked; read line; exec cat); exit $?")
	stdin, err := shell.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()
	stdout, err := shell.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatal(err)
	}

	c := &command{pid: shell.Process.Pid}
	if c.signalChildren(syscall.SIGTERM) {
		t.Fatal("a child that has only been forked was taken for the program")
	}
	if _, err := stdin.Write([]byte("\n")); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the program is signalled", func() bool { return c.signalChildren(syscall.SIGTERM) })
	_ = shell.Wait() // the exit code is checked below
	if got, want := shell.ProcessState.ExitCode(), 128+int(syscall.SIGTERM); got != want {
		t.Errorf("got exit code %d, want %d", got, want)
	}
}

// TestCommandOutsideItsOperationDelaysTheSuspension covers a step command that has connected but
// whose operation has not begun, or has ended but has no response yet. Its job must get to continue.
func TestCommandOutsideItsOperationDelaysTheSuspension(t *testing.T) {
	t.Parallel()
	shell := exec.CommandContext(t.Context(), "sh", "-c",
		"for job in 1 2; do sleep 600 >/dev/null & echo $!; done; wait")
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdout, err := shell.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	defer shell.Wait()
	defer syscall.Kill(-shell.Process.Pid, syscall.SIGKILL)
	var waiterPID, siblingPID int
	if _, err := fmt.Fscan(stdout, &waiterPID, &siblingPID); err != nil {
		t.Fatal(err)
	}

	script := &jobs{leader: shell.Process.Pid}
	waiter := script.enter(waiterPID)
	sibling := script.enter(siblingPID)
	sibling.set(waiting)
	eventually.True(t, "two waits suspend at once", func() bool { return waiter.patience() == 0 })

	sibling.set(active)
	if got := waiter.patience(); got != jobGrace {
		t.Errorf("got the patience %v beside an active command, want %v", got, jobGrace)
	}

	sibling.markCandidate()
	eventually.True(t, "a candidate that awaits its race is idle", func() bool { return waiter.patience() == 0 })
}
