package chaos

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/cluster"
)

// TestUnexpectedExitIsViolation checks that a member's exit is a violation unless it was expected.
func TestUnexpectedExitIsViolation(t *testing.T) {
	g, err := newProcesses(nil, "/bin/sh", t.TempDir(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	g.Customize = func(_ int, cmd *cluster.Command) {
		cmd.Args = []string{"-c", "echo 'level=INFO msg=ready api=127.0.0.1:1 raft=127.0.0.1:2 http=127.0.0.1:3' >&2"}
	}
	if err := g.Start(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	<-g.Node(0).Exited()
	if g.checkAlive() == nil {
		t.Error("the exit was not detected")
	}
	g.expectExit(0)
	if err := g.checkAlive(); err != nil {
		t.Error(err)
	}
	if err := g.Kill(0); err != nil {
		t.Error(err)
	}
}
