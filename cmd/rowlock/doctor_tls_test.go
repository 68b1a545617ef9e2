package main

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestDoctorIdentifiesWrongPortWithTLS checks that the doctor tells a wrong port from a missing CA, with any part of the credentials.
func TestDoctorIdentifiesWrongPortWithTLS(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	for _, args := range [][]string{
		{"cert", "init", "--dir", dir}, {"cert", "issue", "--dir", dir, "--member", "--name", "server"}, {"token", "new", "--out", file("token")},
	} {
		if code, _, stderr := run(t, "", args...); code != cli.ExitDone {
			t.Fatalf("%v: %d: %s", args, code, stderr)
		}
	}
	ca, token := []string{"--tls-ca", file("ca.pem")}, []string{"--token-file", file("token")}
	member := []string{"--tls-cert", file("server.pem"), "--tls-key", file("server.key")}
	s := started(t, slices.Concat([]string{
		"server", "--data-dir", file("data"), "--node-id", "n1", "--bootstrap-expect", "1", "--bootstrap-token-file", file("token"),
	}, ca, member)...)
	defer s.stop()
	for _, flags := range [][]string{nil, ca, slices.Concat(ca, token), slices.Concat(ca, token, member)} {
		awaitFinding(t, s.HTTP, "the HTTP port", "", flags...)
		awaitFinding(t, s.Raft, "the Raft port", "", flags...)
	}
	expectOnlyFinding(t, s.API, "this client has no CA", "--tls-ca", "--client-only")
	awaitFinding(t, s.API, "requires a token", "--token-file", ca...)
}
