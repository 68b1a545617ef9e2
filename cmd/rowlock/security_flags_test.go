package main

import (
	"bytes"
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// succeed runs a command in this process and returns its output.
func succeed(t *testing.T, args ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	if code := Main(t.Context(), args, strings.NewReader(""), &stdout, &stderr, os.Environ()); code != cli.ExitDone {
		t.Fatalf("rowlock %s: exit code %d: %s", strings.Join(args, " "), code, &stderr)
	}
	return strings.TrimSpace(stdout.String())
}

// enterCredentialsDir changes to a new credentials directory, which also has a client certificate, and returns the bootstrap token.
func enterCredentialsDir(t *testing.T) string {
	t.Helper()
	t.Chdir(t.TempDir())
	succeed(t, "cert", "init")
	succeed(t, "cert", "issue", "--member", "--name", "tls")
	succeed(t, "cert", "issue", "--name", "client")
	os.Rename("tls.pem", "tls.crt")
	os.Rename("ca.pem", "ca.crt")
	token := succeed(t, "token", "new")
	write(t, "token", token)
	return token
}

// servedBy reports whether each port serves a client with these credentials. A nil config means plaintext.
func servedBy(t *testing.T, server *booted, config *tls.Config, token string) (byGRPC, byHTTP bool) {
	t.Helper()
	ctx, scheme, transport := t.Context(), "http", insecure.NewCredentials()
	if config != nil {
		scheme, transport = "https", credentials.NewTLS(config)
	}
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+server.HTTP+"/v1/queues?stale=true", nil)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	if response, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req); err == nil {
		byHTTP = response.StatusCode == http.StatusOK
		response.Body.Close()
	}
	conn, err := grpc.NewClient(server.API, grpc.WithTransportCredentials(transport))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = rowlockv1.NewQueueServiceClient(conn).ListQueues(ctx, &rowlockv1.ListQueuesRequest{Stale: true})
	return err == nil, byHTTP
}

// TestSecurityFlagMatrix starts a server with every combination of security flags. It must either refuse to start, or serve exactly the
// clients that satisfy each flag.
func TestSecurityFlagMatrix(t *testing.T) {
	const dir, tlsFiles, tokenFile, requireCert, plaintext, anonymous, insecureFlag = 1, 2, 4, 8, 16, 32, 64
	flags := []string{
		"--credentials-dir .", "--tls-cert tls.crt --tls-key tls.key --tls-ca ca.crt", "--bootstrap-token-file token",
		"--tls-require-client-cert", "--tls-accept-plaintext", "--accept-anonymous", "--insecure",
	}
	admin := enterCredentialsDir(t)
	trusting, _ := cert.Open(cert.Config{CA: "ca.crt"})
	certified, _ := cert.Open(cert.Config{CA: "ca.crt", Cert: "client.pem", Key: "client.key"})
	for set := range 1 << len(flags) {
		has := func(mask int) bool { return set&mask != 0 }
		if !suite.Long() && (has(dir) && has(tlsFiles|tokenFile) || has(insecureFlag) && set != insecureFlag|dir|requireCert) {
			continue
		}
		var args []string
		for i, flag := range flags {
			if has(1 << i) {
				args = append(args, strings.Fields(flag)...)
			}
		}
		useTLS, useTokens := has(dir|tlsFiles), has(dir|tokenFile)
		conflict := has(requireCert|plaintext) && !useTLS || has(anonymous) && !useTokens || has(requireCert) && has(plaintext)
		server, err := boot(append([]string{"server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1"}, args...)...)
		if (err != nil) != conflict {
			t.Errorf("%q: startup returned %v", args, err)
		}
		if err != nil {
			continue
		}
		for _, c := range []struct {
			name    string
			config  *tls.Config
			allowed bool
		}{
			{"plaintext", nil, !useTLS || has(plaintext)},
			{"TLS", trusting.Client(nil), useTLS && !has(requireCert)},
			{"mutual TLS", certified.Client(nil), useTLS},
		} {
			for token, allowed := range map[string]bool{admin: true, "": !useTokens || has(anonymous), "wrong": !useTokens} {
				want := c.allowed && allowed
				if byGRPC, byHTTP := servedBy(t, server, c.config, token); byGRPC != want || byHTTP != want {
					t.Errorf("%q, %s, token %.7q: served by gRPC %t and HTTP %t, want %t", args, c.name, token, byGRPC, byHTTP, want)
				}
			}
		}
		server.stop()
	}
	server, err := boot("dev", "--credentials-dir", "misspelled")
	if err != nil {
		t.Fatal(err)
	}
	if server.stop(); !strings.Contains(server.log.String(), "--credentials-dir does not exist") {
		t.Error("no warning about a missing --credentials-dir")
	}
}

func TestOIDCRequiresABootstrapToken(t *testing.T) {
	server, err := boot("server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1", "--oidc-issuer", "https://127.0.0.1:1")
	if err == nil {
		server.stop()
	}
	if err == nil || !strings.Contains(err.Error(), "--bootstrap-token-file") {
		t.Errorf("startup returned %v", err)
	}
}

func TestAllowedHostsFlag(t *testing.T) {
	server := started(t, "dev", "--http-allowed-hosts", "proxy.example")
	defer server.stop()
	for host, want := range map[string]int{"proxy.example": http.StatusOK, "other.example": http.StatusForbidden} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+server.HTTP+"/v1/queues", nil)
		req.Host = host
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("Host %s: status %d, want %d", host, response.StatusCode, want)
		}
	}
}

// TestExecCallsTheCLI runs scripts that use the rowlock command, with each way of giving the worker its token.
func TestExecCallsTheCLI(t *testing.T) {
	enterCredentialsDir(t)
	server, err := boot("dev", "--credentials-dir", ".")
	if err != nil {
		t.Fatal(err)
	}
	defer server.stop()
	run := func(args ...string) string {
		return succeed(t, append(args, "--addr", server.API, "--tls-ca", "ca.crt")...)
	}
	admin := func(args ...string) string { return run(append(args, "--token-file", "token")...) }
	token := admin("token", "create", "runner", "--role", "worker,producer")
	write(t, "runner", token)
	own, _ := filepath.Abs("own")
	admin("token", "create", "own", "--role", "producer", "--out", own)
	write(t, own+".yaml", "token-file: "+own)
	script := `set -e; cd /; test "$ROWLOCK_LEASE_TOKEN" -gt 0; test "$ROWLOCK_TOKEN" = "$WANT_TOKEN"
		rowlock enqueue next
		rowlock token whoami | grep -q runner
		rowlock token whoami --config ` + own + `.yaml | grep -q 'name *own'
		ROWLOCK_TOKEN=$(cat ` + own + `) rowlock token whoami | grep -q 'name *own'
		! ROWLOCK_TOKEN= rowlock token whoami --tls-ca "$ROWLOCK_WORKER_TLS_CA" --addr ` + strings.Replace(server.API, "127.0.0.1", "localhost", 1)
	for variable, flags := range map[string][]string{token: nil, "": {"--token-file", "runner"}} {
		t.Setenv("ROWLOCK_TOKEN", variable)
		t.Setenv("WANT_TOKEN", variable)
		id := admin("enqueue", "scripts", "--max-attempts", "1")
		run(append([]string{"worker", "--queues", "scripts", "--max-tasks", "1", "--exec", script}, flags...)...)
		admin("task", "wait", id)
	}
}
