package clienttest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client/clienttest"
)

// TestStartFails checks that Start returns an error if the binary is missing or is not a server.
func TestStartFails(t *testing.T) {
	if _, err := clienttest.Start("/no/such/rowlock"); err == nil {
		t.Error("Start succeeded with a missing binary")
	}
	if _, err := clienttest.Start("echo"); err == nil || !strings.Contains(err.Error(), "exited before it was ready") {
		t.Errorf("got %v", err)
	}
}

// TestStopUnusedSharedServer checks that Stop succeeds if the server was never started.
func TestStopUnusedSharedServer(t *testing.T) {
	var s clienttest.Shared
	if err := s.Stop(); err != nil {
		t.Error(err)
	}
}

func TestServerStopsAfterAPanic(t *testing.T) {
	if os.Getenv("CLIENTTEST_PANIC") != "" {
		_, err := new(clienttest.Shared).Addr()
		panic(fmt.Sprint("started: ", err == nil))
	}
	dir := t.TempDir()
	test := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	test.Env = append(os.Environ(), "CLIENTTEST_PANIC=1", "TMPDIR="+dir)
	if out, _ := test.CombinedOutput(); !strings.Contains(string(out), "started: true") {
		t.Fatalf("the server did not start: %s", out)
	}
	// The server removes its data directory when it stops.
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		left, _ := filepath.Glob(filepath.Join(dir, "rowlock-dev-*"))
		if len(left) == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the server still uses %s", left)
		}
	}
}
