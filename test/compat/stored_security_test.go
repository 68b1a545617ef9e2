//go:build system

package compat

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

func TestEveryReleaseHasStoredData(t *testing.T) {
	listed, err := process.Releases(t.Context())
	if err != nil || len(listed) != len(releases) {
		t.Fatalf("%d releases, stored data of %d: %v", len(listed), len(releases), err)
	}
	for i, r := range releases {
		if r.version != listed[i].Version || !strings.HasPrefix(listed[i].Commit, r.commit) {
			t.Errorf("got data of %s (%s), want %v", r.version, r.commit, listed[i])
		}
	}
}

// checkSecurity checks the tokens, alerts, audit records and the encrypted payload that the release stored.
func (s *stored) checkSecurity() {
	s.t.Helper()
	index := func(text []byte, key string) map[string]any {
		var list []map[string]any
		s.decode(text, &list)
		byKey := map[string]any{}
		for _, item := range list {
			delete(item, "problem") // the error of an alert's latest delivery, which the leader retries
			byKey[fmt.Sprint(item[key])] = item
		}
		return byKey
	}
	for _, l := range []struct{ command, file, key string }{
		{"token", "tokens.json", "name"}, {"alert", "alerts.json", "name"}, {"audit", "audit.json", "sequence"},
	} {
		s.checkSubset(l.command, index(readFile(s.t, s.path(l.file)), l.key), index(s.command(l.command, "list", "-o", "json"), l.key))
	}
	s.command("audit", "verify")
	for _, c := range []struct {
		token, queue string
		exit         int
	}{{"mailer.token", "mail", 0}, {"mailer.token", "reports", 4}, {"revoked.token", "mail", 4}} {
		args := []string{"queue", "get", c.queue, "--token-file", s.path(c.token)}
		if exit, _, stderr, err := process.Run(s.t.Context(), binary, process.Options{Args: args, Env: s.env}); err != nil || exit != c.exit {
			s.t.Errorf("%s reads %s: exit code %d, want %d: %v %s", c.token, c.queue, exit, c.exit, err, stderr)
		}
	}
	out := s.command("task", "get", s.firstTask("sealed", "pending"), "--payload-keys", s.path("payload.keys"))
	if !bytes.Contains(out, []byte(`"4242"`)) {
		s.t.Errorf("the payload was not decrypted:\n%s", out)
	}
}

// checkOutput checks the task output, which is in data directories but not in backups.
func (s *stored) checkOutput() {
	s.t.Helper()
	args := []string{"task", "logs", s.firstTask("mail", "completed"), "-o", "json"}
	if out := s.command(args...); !bytes.Contains(out, []byte("working on it")) {
		s.t.Errorf("the task output is missing:\n%s", out)
	}
}

func (s *stored) firstTask(queue, state string) string {
	s.t.Helper()
	var tasks []struct {
		ID string `json:"id"`
	}
	s.decode(s.command("task", "list", "--queue", queue, "--state", state, "-o", "json"), &tasks)
	if len(tasks) == 0 {
		s.t.Fatalf("no %s task in queue %s", state, queue)
	}
	return tasks[0].ID
}
