package store

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// Environment variables that give a child process its role and data directory.
const (
	childRole = "ROWLOCK_STORE_TEST_CHILD"
	childDir  = "ROWLOCK_STORE_TEST_DIR"
)

func TestMain(m *testing.M) {
	if role := os.Getenv(childRole); role != "" {
		if err := runChild(role, os.Getenv(childDir)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// runChild runs a child process in the given role, until it is killed or its parent exits.
func runChild(role, dir string) error {
	if role == "limited" {
		limit := syscall.Rlimit{Cur: 4 << 30, Max: 4 << 30}
		if err := syscall.Setrlimit(syscall.RLIMIT_AS, &limit); err != nil {
			return err
		}
	}
	if role == "repair" {
		fmt.Println("repairing")
		_, err := Repair(context.Background(), testOptions(dir))
		fmt.Println("ended")
		return errors.Join(err, errors.New("it is done"))
	}
	if role == "log" {
		return writeLogForever(dir)
	}
	if role == "convert" {
		return convertForever(dir)
	}
	o := testOptions(dir)
	o.Reserve = 0
	s, err := Open(o)
	if err != nil {
		return err
	}
	if role == "hold" {
		fmt.Println("holding")
		_, err := io.Copy(io.Discard, os.Stdin)
		return err
	}
	if role == "vacuum" {
		go vacuumForever(s)
	}
	m := newModel()
	step := uint64(0)
	for ; 10*step < s.Position().Index; step++ {
		m.sampleCheckpoint(step)
	}
	for ; ; step++ {
		cp, pos := m.sampleCheckpoint(step)
		if err := s.Commit(cp, pos); err != nil {
			return err
		}
		if _, err := fmt.Println(step + 1); err != nil {
			return err
		}
	}
}

// vacuumForever vacuums s repeatedly until the process is killed.
func vacuumForever(s *Store) {
	for {
		if _, err := s.Vacuum(context.Background(), unthrottled(nil)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

// child is a subprocess that runs the test binary.
type child struct {
	cmd   *exec.Cmd
	stdin io.Closer
	lines *bufio.Scanner
}

func startChild(t *testing.T, role, dir string) *child {
	t.Helper()
	c := &child{cmd: exec.Command(os.Args[0])}
	c.cmd.Env = append(os.Environ(), childRole+"="+role, childDir+"="+dir)
	c.cmd.Stderr = os.Stderr
	in, err := c.cmd.StdinPipe()
	must(t, err)
	out, err := c.cmd.StdoutPipe()
	must(t, err)
	c.stdin, c.lines = in, bufio.NewScanner(out)
	must(t, c.cmd.Start())
	return c
}

// line returns the next line of the child's output.
func (c *child) line(t *testing.T) string {
	t.Helper()
	if !c.lines.Scan() {
		t.Fatalf("the child's output ended: %v", c.lines.Err())
	}
	return c.lines.Text()
}

// kill sends SIGKILL to the child, and returns its unread output.
func (c *child) kill(t *testing.T) []string {
	t.Helper()
	must(t, c.cmd.Process.Kill())
	var lines []string
	for c.lines.Scan() {
		lines = append(lines, c.lines.Text())
	}
	if err := c.cmd.Wait(); err == nil {
		t.Error("the child exited before it was killed")
	}
	return lines
}
