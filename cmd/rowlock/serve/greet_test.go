package serve

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// TestGreetingMatchesServer checks that the suggested commands use the server's address and the embedded worker's queue.
func TestGreetingMatchesServer(t *testing.T) {
	for _, c := range []struct {
		name, api string
		embedded  *embeddedWorker
		has       []string
		hasNot    string
	}{
		{
			name: "no worker", api: client.DefaultAddr, hasNot: "--addr",
			has: []string{"  rowlock worker --queues hello --exec 'tr a-z A-Z'\n", "  rowlock enqueue hello --payload '{\"name\":\"ada\"}' --wait\n"},
		},
		{
			name: "another address and an embedded worker", api: "127.0.0.1:1", hasNot: "rowlock worker",
			embedded: &embeddedWorker{config: worker.Config{Queues: map[string]int{"b": 1, "a": 1}}},
			has:      []string{"  rowlock enqueue a --payload '{\"name\":\"ada\"}' --wait --addr 127.0.0.1:1\n"},
		},
	} {
		var text strings.Builder
		greet(&text, c.api, "http://127.0.0.1:2/", c.embedded)
		for _, part := range append(c.has, "Dashboard: http://127.0.0.1:2/\n") {
			if !strings.Contains(text.String(), part) {
				t.Errorf("%s: no %q in\n%s", c.name, part, text.String())
			}
		}
		if strings.Contains(text.String(), c.hasNot) {
			t.Errorf("%s: %q in\n%s", c.name, c.hasNot, text.String())
		}
	}
}
