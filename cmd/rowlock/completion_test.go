package main

import (
	"net"
	"testing"
)

// TestCompletionNeverHangs checks that shell completion returns if the server is unresponsive or absent.
func TestCompletionNeverHangs(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for _, addr := range []string{silent.Addr().String(), "127.0.0.1:1"} {
		if code, stdout, stderr := run(t, addr, "__complete", "queue", "get", ""); code != 0 || stdout != ":4\n" {
			t.Errorf("at %s: exit code %d, stdout %q, stderr %q", addr, code, stdout, stderr)
		}
	}
}
