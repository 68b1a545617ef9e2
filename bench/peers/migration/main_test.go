package migration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

// binary is the path of the rowlock executable.
var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "rowlock-migration-")
	if err == nil {
		if binary = os.Getenv(clienttest.BinaryVariable); binary == "" {
			binary, err = clienttest.Build(dir)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// serve starts a Rowlock server for the test.
func serve(t *testing.T) (*clienttest.Server, *client.Client) {
	t.Helper()
	s, err := clienttest.Start(binary)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	c, err := client.New(client.Config{Addrs: []string{s.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return s, c
}

// command returns a rowlock command that connects to s.
func command(t *testing.T, s *clienttest.Server, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), "ROWLOCK_ADDR="+s.Addr)
	return cmd
}

// run runs a rowlock command and returns its exit code and output. White space is removed from stdout.
func run(t *testing.T, s *clienttest.Server, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut bytes.Buffer
	cmd := command(t, s, args...)
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), strings.Join(strings.Fields(out.String()), ""), errOut.String()
}

// tasks returns all live tasks by unique key.
func tasks(t *testing.T, c *client.Client) map[string]*client.TaskInfo {
	t.Helper()
	all := map[string]*client.TaskInfo{}
	for query := (client.Query{PageSize: 1000}); ; {
		page, next, err := c.Page(t.Context(), query)
		if err != nil {
			t.Fatal(err)
		}
		for _, task := range page {
			if all[task.UniqueKey] != nil {
				t.Errorf("two tasks have the unique key %s", task.UniqueKey)
			}
			all[task.UniqueKey] = task
		}
		if next == "" {
			return all
		}
		query.Cursor = next
	}
}
