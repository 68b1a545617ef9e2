package kubelet

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	repository = "../../.."
	// toolsVariable names the directory that .ci/kubernetes fills.
	toolsVariable = "KUBELET_TEST_TOOLS"
	// scratchVariable is set in the process that has its own namespaces.
	scratchVariable = "KUBELET_TEST_SCRATCH"
)

var tools, scratch = os.Getenv(toolsVariable), os.Getenv(scratchVariable)

// binary is the program under test. It is on the pods' file system, so that their roots can link to it.
var binary = filepath.Join(scratch, "bin", "rowlock")

func TestMain(m *testing.M) {
	// The ip commands identify the node's network namespace by this process's ID, which refers to the main thread. Lock that thread so that
	// it never enters a pod's namespace.
	runtime.LockOSThread()
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (int, error) {
	switch {
	case tools == "": // the tests skip themselves
		return m.Run(), nil
	case scratch == "":
		return isolate()
	}
	if err := errors.Join(ip("link set lo up"), unix.Mount("tmpfs", scratch, "tmpfs", 0, "mode=0755")); err != nil {
		return 0, err
	}
	program, err := os.ReadFile(repository + "/bin/rowlock")
	if err != nil {
		return 0, err
	}
	if err := errors.Join(os.Mkdir(filepath.Dir(binary), 0o755), os.WriteFile(binary, program, 0o755)); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// isolate runs this program again in new network and mount namespaces.
func isolate() (int, error) {
	dir, err := os.MkdirTemp("", "rowlock-kubelet-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(dir)
	command := exec.Command("/proc/self/exe", os.Args[1:]...)
	command.Env = append(os.Environ(), scratchVariable+"="+dir)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if err := command.Run(); command.ProcessState == nil {
		return 0, fmt.Errorf("create the namespaces, which requires root: %w", err)
	}
	return command.ProcessState.ExitCode(), nil
}

// long skips a test that is too slow for 'make cluster-test'.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it takes minutes: make rollout-test")
	}
}
