package client

import (
	"testing"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

// The transport scenarios in sdk/conformance test the rest of proxy.go behind nginx.
func TestAddressWithPrefix(t *testing.T) {
	for addr, want := range map[string]string{
		"n1/team/tasks/":     "n1:7300/team/tasks",
		"n1:443/tasks":       "n1:443/tasks",
		"[::1]/tasks":        "[::1]:7300/tasks",
		"n1/":                "n1:7300",
		"unix:/run/api.sock": "unix:/run/api.sock",
		"unix:a:b/api.sock":  "unix:a:b/api.sock",
	} {
		if got, err := completeAddr(addr); got != want || err != nil {
			t.Errorf("completeAddr(%q) = %q, %v; want %q", addr, got, err, want)
		}
	}
	if !unixsocket.AllLocal([]string{"localhost/tasks"}) || unixsocket.AllLocal([]string{"n1/localhost"}) {
		t.Error("a prefix changes whether an address is local")
	}
}
