package client_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// setEnv sets the given ROWLOCK_ variables, and clears the others that ConfigFromEnv reads.
func setEnv(t *testing.T, values ...string) {
	t.Helper()
	for _, name := range []string{"ADDR", "TLS_CA", "TLS_CERT", "TLS_KEY", "TOKEN", "TOKEN_FILE", "CREDENTIALS_DIR", "PAYLOAD_KEYS", "TASK_ID"} {
		t.Setenv("ROWLOCK_"+name, "")
	}
	for _, v := range values {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv("ROWLOCK_"+name, value)
	}
}

// write creates a file in dir and returns its path.
func write(t *testing.T, dir, name string, text []byte) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestConfigFromEnv(t *testing.T) {
	dir := t.TempDir()
	_, own, err := cert.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ca := write(t, dir, "ca.crt", own.Cert)
	token := write(t, dir, "token", []byte("# ours\nrowlock_abc\n"))
	keys := write(t, dir, "keys", keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}))
	sent := func(c client.Config) string {
		if c.CallCredentials == nil {
			return ""
		}
		m, err := c.CallCredentials.GetRequestMetadata(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return m["authorization"]
	}

	setEnv(t)
	if c, err := client.ConfigFromEnv(); err != nil || len(c.Addrs) != 0 || c.TransportCredentials != nil || c.CallCredentials != nil || c.Codec != nil {
		t.Errorf("an empty environment: %+v, %v", c, err)
	}
	setEnv(t, "ADDR= a.example.com, b.example.com:7400 ", "TLS_CA="+ca, "TOKEN=secret", "PAYLOAD_KEYS="+keys)
	if c, err := client.ConfigFromEnv(); err != nil || len(c.Addrs) != 2 || c.Addrs[1] != "b.example.com:7400" || c.TransportCredentials == nil || sent(c) != "Bearer secret" || c.Codec == nil {
		t.Errorf("all of it: %+v, %v", c, err)
	}
	setEnv(t, "ADDR=a.example.com", "CREDENTIALS_DIR="+dir)
	if c, err := client.ConfigFromEnv(); err != nil || c.TransportCredentials == nil || sent(c) != "Bearer rowlock_abc" {
		t.Errorf("a directory: %+v, %v", c, err)
	}
	setEnv(t, "TOKEN=secret", "TASK_ID=0000000000001")
	if c, err := client.ConfigFromEnv(); err != nil || sent(c) != "Bearer secret" {
		t.Errorf("a task's program: %+v, %v", c, err)
	}
	for problem, values := range map[string][]string{
		"cannot be sent without TLS": {"ADDR=a.example.com", "TOKEN_FILE=" + token},
		"ROWLOCK_ADDR":               {"ADDR=a,,b"},
		"ROWLOCK_TOKEN_FILE":         {"TOKEN_FILE=" + filepath.Join(dir, "none")},
		"ROWLOCK_TLS_CA":             {"TLS_CA=" + token},
		"ROWLOCK_PAYLOAD_KEYS":       {"PAYLOAD_KEYS=" + token},
	} {
		setEnv(t, values...)
		if _, err := client.FromEnv(); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("%v: %v", values, err)
		}
	}
}

// TestRotatedCAIsTrustedOnReconnect checks that a running client trusts a new CA from its next connection on.
func TestRotatedCAIsTrustedOnReconnect(t *testing.T) {
	dir, fake, addr := t.TempDir(), startFake(t), deadAddr(t)
	serve := func() (stop func()) {
		authority, own, err := cert.NewAuthority("test", time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := authority.Issue(cert.Request{Identity: cert.Identity{Member: true}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		write(t, dir, "ca.crt", own.Cert)
		files, err := cert.Open(cert.Config{Cert: write(t, dir, "server.crt", pair.Cert), Key: write(t, dir, "server.key", pair.Key)})
		if err != nil {
			t.Fatal(err)
		}
		listener, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		s := grpc.NewServer(grpc.Creds(files.ServerCredentials(false, false)))
		rowlockv1.RegisterTaskServiceServer(s, fake)
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = s.Serve(listener) // returns after Stop
		}()
		return func() {
			s.Stop()
			<-done
		}
	}
	stop := serve()
	setEnv(t, "ADDR="+addr, "TLS_CA="+filepath.Join(dir, "ca.crt"))
	c, err := client.FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, kind := range []string{"before", "after"} {
		if _, err := c.Enqueue(t.Context(), raw(kind)); err != nil || fake.count(kind) != 1 {
			t.Errorf("%s: %v", kind, err)
		}
		stop()
		if kind == "before" {
			stop = serve()
		}
	}
}
