package exec

import (
	"bufio"
	"os/exec"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/test/eventually"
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
