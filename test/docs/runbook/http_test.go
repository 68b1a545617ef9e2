//go:build system

package runbook

import (
	"net"
	"os/exec"
	"strings"
	"testing"
)

// TestHTTPGuide runs tasks in a PHP application that verifies their signatures, before and after a rotation of the secret.
func TestHTTPGuide(t *testing.T) {
	if _, err := exec.LookPath("php"); err != nil {
		t.Skip("PHP is not installed")
	}
	t.Parallel()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	out := runGuide(t, "http", "127.0.0.1:8080", free.Addr().String())
	for _, want := range []string{"Hello, Ada", "Hello, Grace"} {
		if !strings.Contains(out, want) {
			t.Errorf("got the output %q, want %q in it", out, want)
		}
	}
}
