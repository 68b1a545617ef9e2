package main

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestCheckThroughForwardedPort checks a member that this host cannot reach at the address that it advertises.
func TestCheckThroughForwardedPort(t *testing.T) {
	s := started(t, "server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--node-id", "n1", "--bootstrap-expect", "1",
		"--advertise-host", "127.0.0.2") // It listens only on 127.0.0.1.
	defer s.stop()
	_, port, _ := net.SplitHostPort(s.API)
	if _, members, _ := run(t, s.API, "cluster", "members"); !strings.Contains(members, "127.0.0.2:"+port) {
		t.Fatalf("want the advertised address in:\n%s", members)
	}
	if code, out, stderr := run(t, s.API, "check"); code != cli.ExitDone || !strings.Contains(out, "n1") {
		t.Errorf("got exit code %d, want 0: %s%s", code, out, stderr)
	}
}
