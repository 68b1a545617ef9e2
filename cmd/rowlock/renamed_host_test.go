package main

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// A server that has a stored name other than the host's behaves like one whose host was renamed.
func TestOnlyASingleServerKeepsItsNameOnARenamedHost(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	wantRefused := func(flags ...string) {
		t.Helper()
		var log bytes.Buffer
		args := []string{"server", "--data-dir", dir, "--api-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // it ends a server that has started
		defer cancel()
		code := Main(ctx, append(args, flags...), nil, nil, &log, nil)
		if code != cli.ExitRefused || !strings.Contains(log.String(), "set --node-id old-host") {
			t.Errorf("%q: got exit code %d: %s", flags, code, &log)
		}
	}
	started(t, "server", "--data-dir", dir, "--node-id", "old-host", "--bootstrap-expect", "1").stop()
	wantRefused("--join", "127.0.0.1:1") // as on a clone that is meant to become a second member

	first := started(t, "server", "--data-dir", dir)
	d := &destination{t: t, addr: first.API}
	d.want(0, "old-host", "cluster", "members")

	second := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "second", "--join", first.API)
	second.stop()
	first.stop()
	wantRefused()
}
