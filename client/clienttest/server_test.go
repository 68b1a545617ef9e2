package clienttest_test

import (
	"strings"
	"testing"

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
