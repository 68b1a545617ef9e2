package certs

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestIssueAndRenew creates a CA and certificates, renews a certificate, and checks that harmful commands are rejected.
func TestIssueAndRenew(t *testing.T) {
	dir := t.TempDir()
	run := func(args ...string) (string, error) {
		var out bytes.Buffer
		cmd := Command(&cli.Program{Stdout: &out, Stderr: &out, Now: time.Now})
		cmd.SetArgs(args)
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		err := cmd.Execute()
		return out.String(), err
	}
	must := func(args ...string) string {
		t.Helper()
		out, err := run(args...)
		if err != nil {
			t.Fatalf("cert %s: %v", strings.Join(args, " "), err)
		}
		return out
	}
	refused := func(code int, args ...string) {
		t.Helper()
		_, err := run(args...)
		if err == nil {
			t.Errorf("cert %s succeeded, want an error", strings.Join(args, " "))
		} else if got, text := cli.Explain(t.Context(), err); got != code {
			t.Errorf("cert %s: exit code %d, want %d: %s", strings.Join(args, " "), got, code, text)
		}
	}
	refused(cli.ExitNotFound, "issue", "--dir", dir, "--name", "a")
	must("init", "--dir", dir)
	refused(cli.ExitRefused, "init", "--dir", dir) // A new CA would invalidate all certificates.
	must("issue", "--dir", dir, "--member", "--name", "server", "--host", "n1.example.com, 10.0.0.1")
	must("issue", "--dir", dir, "--name", "billing", "--valid", "90d")
	for _, wrong := range [][]string{{"--name", "ca"}, {"--name", "../x"}, {}, {"--name", "a", "--host", "b"}, {"--name", "a", "--valid", "0s"}, {"--name", "a b"}} {
		refused(cli.ExitUsage, append([]string{"issue", "--dir", dir}, wrong...)...)
	}
	shown := must("show", filepath.Join(dir, "ca.pem"), filepath.Join(dir, "server.pem"), filepath.Join(dir, "billing.pem"))
	for _, want := range []string{"authority", "member", "n1.example.com", "10.0.0.1", "client billing"} {
		if !strings.Contains(shown, want) {
			t.Errorf("%q isn't in\n%s", want, shown)
		}
	}

	files, err := cert.Open(cert.Config{Cert: filepath.Join(dir, "server.pem"), Key: filepath.Join(dir, "server.key"), CA: filepath.Join(dir, "ca.pem")})
	if err != nil {
		t.Fatal(err)
	}
	refused(cli.ExitRefused, "issue", "--dir", dir, "--member", "--name", "server")
	refused(cli.ExitUsage, "issue", "--dir", dir, "--name", "server", "--replace")
	if err := os.Chmod(filepath.Join(dir, "server.key"), 0o640); err != nil {
		t.Fatal(err)
	}
	must("issue", "--dir", dir, "--member", "--name", "server", "--replace")
	if shown := must("show", filepath.Join(dir, "server.pem")); !strings.Contains(shown, "n1.example.com, 127.0.0.1, ::1, 10.0.0.1") {
		t.Errorf("the renewal dropped hosts:\n%s", shown)
	}
	out := must("issue", "--dir", dir, "--member", "--name", "server", "--replace", "--host", "n1.example.com")
	if !strings.Contains(out, "no longer valid for 10.0.0.1.") {
		t.Errorf("no warning about the dropped host:\n%s", out)
	}
	if changed, err := files.Reload(); !changed || err != nil {
		t.Errorf("the renewed certificate: %v, %v", changed, err)
	}
	for name, mode := range map[string]os.FileMode{"ca.key": 0o600, "billing.key": 0o600, "server.key": 0o640, "server.pem": 0o644} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != mode {
			t.Errorf("%s: got %v, %v, want mode %v", name, info, err, mode)
		}
	}
}
