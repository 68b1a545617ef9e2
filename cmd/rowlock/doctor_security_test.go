package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/doctor"
)

// TestDoctorSecurity examines a server during and after the rollout of tokens and TLS, with an admin token, a worker's token and no token.
func TestDoctorSecurity(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	do := func(addr string, args ...string) {
		t.Helper()
		if code, _, stderr := run(t, addr, args...); code != cli.ExitDone {
			t.Fatalf("%v: %d: %s", args, code, stderr)
		}
	}
	do("", "cert", "init", "--dir", dir)
	do("", "cert", "issue", "--dir", dir, "--member", "--name", "server", "--valid", "1000d")
	do("", "token", "new", "--out", file("bootstrap.token"))
	server := func(more ...string) *booted {
		t.Helper()
		return started(t, append([]string{"server", "--data-dir", file("data"), "--node-id", "n1", "--bootstrap-expect", "1", "--bootstrap-token-file", file("bootstrap.token"),
			"--tls-cert", file("server.pem"), "--tls-key", file("server.key"), "--tls-ca", file("ca.pem")}, more...)...)
	}
	examine := func(addr string, flags ...string) map[string]doctor.Finding {
		t.Helper()
		_, out, stderr := run(t, addr, append([]string{"doctor", "security", "-o", "json", "--tls-ca", file("ca.pem")}, flags...)...)
		var list []doctor.Finding
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			t.Fatalf("%v: %s", err, stderr)
		}
		worst := map[string]doctor.Finding{}
		for _, f := range list {
			if was, ok := worst[f.Check]; !ok || was.Grade == doctor.Good {
				worst[f.Check] = f
			}
		}
		return worst
	}
	expect := func(found map[string]doctor.Finding, grades map[string]doctor.Grade) {
		t.Helper()
		for check, want := range grades {
			if f := found[check]; f.Grade != want || (want != doctor.Good && f.Fix == "") {
				t.Errorf("%s: %+v, want %s", check, f, want)
			}
		}
	}

	s := server("--tls-accept-plaintext", "--accept-anonymous", "--pprof", "--backup-to", file("backups"))
	defer func() { s.stop() }()
	admin := []string{"--token-file", file("bootstrap.token")}
	do(s.API, append([]string{"token", "create", "billing", "--role", "worker", "--out", file("billing.token"), "--tls-ca", file("ca.pem")}, admin...)...)
	found := examine(s.API, admin...)
	expect(found, map[string]doctor.Grade{
		"encryption": doctor.Warning, "access": doctor.Warning, "profiles": doctor.Warning, "backups": doctor.Warning, "certificate": doctor.Warning,
		"token": doctor.Warning, "files": doctor.Good,
	})
	if f := found["access"]; !strings.Contains(f.Found, ": 0 requests") {
		t.Errorf("the doctor's own probes were counted as anonymous requests: %+v", f)
	}

	s.stop()
	if err := os.Remove(file("server.pem")); err != nil {
		t.Fatal(err)
	}
	do("", "cert", "issue", "--dir", dir, "--member", "--name", "server", "--replace")
	s = server()
	unchecked := findings(t, s.API, "--tls-ca", file("ca.pem"), "--token-file", file("billing.token"))
	if !slices.ContainsFunc(unchecked, func(f doctor.Finding) bool { return f.Check == "alert" && f.Grade == doctor.Unknown }) {
		t.Errorf("got %+v with a worker's token, want the alerts to be unknown", unchecked)
	}
	expect(examine(s.API, admin...), map[string]doctor.Grade{"encryption": doctor.Good, "access": doctor.Good, "certificate": doctor.Good, "files": doctor.Good})
	expect(examine(s.API, "--token-file", file("billing.token")), map[string]doctor.Grade{"settings": doctor.Unknown, "token": doctor.Unknown, "access": doctor.Good})
	expect(examine(s.API), map[string]doctor.Grade{"settings": doctor.Unknown, "token": doctor.Unknown, "encryption": doctor.Good, "access": doctor.Good})

	// A worker's token cannot list the members, which is no fault of the cluster.
	do(s.API, "doctor", "--client-only", "--tls-ca", file("ca.pem"), "--token-file", file("billing.token"))

	// In a member's pod, the command has the member's certificate, which is a credential.
	inPod := append([]string{"--tls-cert", file("server.pem"), "--tls-key", file("server.key")}, admin...)
	expect(examine(s.API, inPod...), map[string]doctor.Grade{"access": doctor.Good})
	for want, flags := range map[doctor.Grade][]string{doctor.Good: nil, doctor.Warning: {"--accept-anonymous"}} {
		s.stop()
		s = server(append(flags, "--tls-require-client-cert")...)
		expect(examine(s.API, inPod...), map[string]doctor.Grade{"encryption": doctor.Good, "access": want})
	}
}
