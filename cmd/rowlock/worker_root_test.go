package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestRootCrontabWorkerRequiresTokens expects refusals if it runs as root, and none otherwise.
func TestRootCrontabWorkerRequiresTokens(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	admin := filepath.Join(dir, "admin")
	mustRun(t, "", "token", "new", "--out", admin)
	check := func(when string, s *booted, refusedAsRoot bool, flags ...string) {
		t.Helper()
		want := cli.ExitDone
		if refusedAsRoot && os.Geteuid() == 0 {
			want = cli.ExitRefused
		}
		code, _, stderr := run(t, s.API, append([]string{"worker", "--crontab", "--until-empty"}, flags...)...)
		if code != want || strings.Contains(stderr, "--crontab-without-tokens") != (want == cli.ExitRefused) {
			t.Errorf("%s: exit code %d, want %d: %s", when, code, want, stderr)
		}
	}

	open := started(t, "dev")
	defer open.stop()
	check("without tokens", open, true)
	check("with the flag", open, false, "--crontab-without-tokens")

	migrating := started(t, "dev", "--bootstrap-token-file", admin, "--accept-anonymous")
	defer migrating.stop()
	check("while anonymous requests are accepted", migrating, true, "--token-file", admin)

	secured := started(t, "dev", "--bootstrap-token-file", admin)
	defer secured.stop()
	token := filepath.Join(dir, "worker")
	mustRun(t, secured.API, "token", "create", "cron", "--role=worker", "--queues=cron", "--out", token, "--token-file", admin)
	check("with a worker's token", secured, false, "--token-file", token)
}
