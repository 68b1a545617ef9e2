package serve

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/store/bucket"
)

// probed is a bucket whose Probe returns err.
type probed struct {
	bucket.Bucket
	err error
}

func (p probed) Probe(context.Context) error { return p.err }
func (p probed) String() string              { return "s3://backups" }

// TestBadDestinationStopsOnlyNewServer checks that a failed probe stops a new server, but never an existing member.
func TestBadDestinationStopsOnlyNewServer(t *testing.T) {
	fresh, member := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(member, "state.db"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	down := errors.New("connection refused")
	for _, c := range []struct {
		dir  string
		err  error
		code int
	}{
		{fresh, nil, cli.ExitDone},
		{member, nil, cli.ExitDone},
		{fresh, fmt.Errorf("%w: no", bucket.ErrRefused), cli.ExitRefused},
		{member, fmt.Errorf("%w: no", bucket.ErrRefused), cli.ExitDone},
		{fresh, fmt.Errorf("%w: no", bucket.ErrMissing), cli.ExitNotFound},
		{member, fmt.Errorf("%w: no", bucket.ErrMissing), cli.ExitDone},
		{fresh, down, cli.ExitUnavailable},
		{member, down, cli.ExitDone},
	} {
		var log bytes.Buffer
		d := destination{"archive-to", probed{err: c.err}}
		err := d.probe(t.Context(), c.dir, slog.New(slog.NewTextHandler(&log, nil)))
		code := cli.ExitDone
		if err != nil {
			if code, _ = cli.Explain(t.Context(), err); !strings.HasPrefix(err.Error(), "--archive-to: ") {
				t.Errorf("%v doesn't name the flag", err)
			}
		}
		if code != c.code {
			t.Errorf("%v with state %t: exit code %d, want %d", c.err, c.dir == member, code, c.code)
		}
		if warned := strings.Contains(log.String(), "--archive-to"); warned != (c.err != nil && err == nil) {
			t.Errorf("%v with state %t: warned: %t", c.err, c.dir == member, warned)
		}
	}
	if _, err := os.Stat(filepath.Join(fresh, "state.db")); err == nil {
		t.Error("the probe created a state file")
	}
}
