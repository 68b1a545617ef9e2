package cert

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

func authority(t *testing.T) (*Authority, Pair) {
	t.Helper()
	a, pair, err := NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a, pair
}

func issue(t *testing.T, a *Authority, id Identity) Pair {
	t.Helper()
	pair, err := a.Issue(Request{Identity: id, Hosts: []string{"127.0.0.1", "server.test"}, Valid: time.Hour}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// files writes a certificate and CAs to a temporary directory and opens them. It also returns a function that rewrites the files.
func files(t *testing.T, own Pair, authorities ...Pair) (*Files, func(Pair, ...Pair)) {
	t.Helper()
	dir := t.TempDir()
	cfg := Config{Cert: filepath.Join(dir, "own.pem"), Key: filepath.Join(dir, "own.key"), CA: filepath.Join(dir, "ca.pem")}
	write := func(own Pair, authorities ...Pair) {
		t.Helper()
		var ca []byte
		for _, a := range authorities {
			ca = append(ca, a.Cert...)
		}
		for name, content := range map[string][]byte{cfg.Cert: own.Cert, cfg.Key: own.Key, cfg.CA: ca} {
			if err := os.WriteFile(name, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(own, authorities...)
	f, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return f, write
}

// handshake connects a TLS client to a server, and returns the error of each side.
func handshake(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	done := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			done <- err
			return
		}
		defer conn.Close()
		c := tls.Server(conn, server)
		if err = c.Handshake(); err == nil {
			_, err = c.Write([]byte("hello"))
		}
		done <- err
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client.ServerName = "127.0.0.1"
	c := tls.Client(conn, client)
	_, clientErr = io.ReadFull(c, make([]byte, 5)) // In TLS 1.3, the client sees a rejection only after its handshake.
	conn.Close()
	return <-done, clientErr
}

// TestAdmission checks which certificates are accepted by a server that admits only members, and by a server that admits any valid
// certificate.
func TestAdmission(t *testing.T) {
	ours, ca := authority(t)
	theirs, _ := authority(t)
	member, _ := files(t, issue(t, ours, Identity{Member: true}), ca)
	for name, test := range map[string]struct {
		pair            Pair
		member, anyCert bool
	}{
		"a member":                       {issue(t, ours, Identity{Member: true}), true, true},
		"a client":                       {issue(t, ours, Identity{Client: "billing"}), false, true},
		"a client named member":          {issue(t, ours, Identity{Client: "member"}), false, true},
		"a member of another authority":  {issue(t, theirs, Identity{Member: true}), false, false},
		"a certificate without identity": {bare(t, ours), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			f, _ := files(t, test.pair, ca)
			if _, err := handshake(t, member.Server(true, Members), f.Client(nil)); (err == nil) != test.member {
				t.Errorf("members only: got error %v, want accepted = %t", err, test.member)
			}
			if _, err := handshake(t, member.Server(true, nil), f.Client(nil)); (err == nil) != test.anyCert {
				t.Errorf("any certificate: got error %v, want accepted = %t", err, test.anyCert)
			}
		})
	}
	t.Run("no certificate", func(t *testing.T) {
		f, err := Open(Config{CA: member.cfg.CA})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := handshake(t, member.Server(true, nil), f.Client(nil)); err == nil {
			t.Error("a client without a certificate was accepted although one is required")
		}
		if _, err := handshake(t, member.Server(false, nil), f.Client(nil)); err != nil {
			t.Errorf("optional certificate: got %v, want no error", err)
		}
	})
	t.Run("a server with a client certificate", func(t *testing.T) {
		client, _ := files(t, issue(t, ours, Identity{Client: "billing"}), ca)
		if _, err := handshake(t, client.Server(false, nil), member.Client(Members)); err == nil {
			t.Error("a client certificate was accepted as a server certificate")
		}
	})
}

// bare issues a certificate that has no identity URI, but whose subject imitates a member's URI.
func bare(t *testing.T, a *Authority) Pair {
	t.Helper()
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	template.Subject.CommonName = MemberURI
	pair, err := sign(template, a)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// TestRotation replaces a certificate and its CA in steps, and checks that connections succeed after each step.
func TestRotation(t *testing.T) {
	first, firstCA := authority(t)
	second, secondCA := authority(t)
	server, writeServer := files(t, issue(t, first, Identity{Member: true}), firstCA)
	client, writeClient := files(t, issue(t, first, Identity{Member: true}), firstCA)
	config := server.Server(true, Members) // created once, as for a listener
	step := func(name string, works bool) {
		t.Helper()
		serverErr, clientErr := handshake(t, config, client.Client(Members))
		if (serverErr == nil && clientErr == nil) != works {
			t.Errorf("%s: server %v, client %v", name, serverErr, clientErr)
		}
	}
	reload := func(f *Files) {
		t.Helper()
		changed := f.Changed()
		if ok, err := f.Reload(); !ok || err != nil {
			t.Fatalf("reload: %v, %v", ok, err)
		}
		select {
		case <-changed:
		default:
			t.Error("the Changed channel was not closed")
		}
	}
	step("before", true)
	writeServer(issue(t, first, Identity{Member: true}), firstCA, secondCA)
	reload(server)
	step("the server trusts both", true)
	writeClient(issue(t, second, Identity{Member: true}), firstCA, secondCA)
	reload(client)
	step("the client has its new certificate", true)
	writeServer(issue(t, second, Identity{Member: true}), secondCA)
	reload(server)
	step("the old authority is gone", true)
	old := issue(t, first, Identity{Member: true})
	writeClient(old, firstCA, secondCA)
	reload(client)
	step("a certificate of the old authority", false)

	if ok, err := client.Reload(); ok || err != nil {
		t.Errorf("unchanged files: Reload() = %v, %v, want false, nil", ok, err)
	}
	// A certificate whose key has not been written yet does not replace the valid pair.
	next := issue(t, second, Identity{Member: true})
	writeClient(Pair{Cert: next.Cert, Key: old.Key}, secondCA)
	if ok, err := client.Reload(); ok || err == nil {
		t.Errorf("mismatched key: Reload() = %v, %v, want false and an error", ok, err)
	}
	writeClient(next, secondCA)
	reload(client)
	step("both files are written", true)
}

func TestIdentityFromURIs(t *testing.T) {
	for uris, want := range map[string]string{
		"":                                        "{false }",
		"spiffe://example.org/x":                  "{false }",
		"urn:rowlock:member":                      "{true }",
		"urn:rowlock:client:ci.build-7":           "{false ci.build-7}",
		"urn:rowlock:Member":                      "error",
		"URN:rowlock:members":                     "error",
		"urn:rowlock:client:":                     "error",
		"urn:rowlock:client:a/../member":          "error",
		"urn:rowlock:member urn:rowlock:client:a": "error",
	} {
		c := &x509.Certificate{}
		for _, text := range strings.Fields(uris) {
			u, err := url.Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			c.URIs = append(c.URIs, u)
		}
		id, err := Of(c)
		got := "error"
		if err == nil {
			got = "{" + map[bool]string{true: "true", false: "false"}[id.Member] + " " + id.Client + "}"
		}
		if got != want {
			t.Errorf("%q: %s (%v), want %s", uris, got, err, want)
		}
	}
}

// TestExpiry checks that Ends ignores a CA that is being replaced, and that no certificate outlives its CA.
func TestExpiry(t *testing.T) {
	now := time.Now()
	ending, endingCA, err := NewAuthority("ending", now, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	lasting, lastingCA := authority(t)
	f, _ := files(t, issue(t, lasting, Identity{Client: "a"}), endingCA, lastingCA)
	if left := f.Ends().Sub(now); left < 50*time.Minute {
		t.Errorf("got expiry in %s, want about 1h: the CA that is being replaced must be ignored", left)
	}
	f, _ = files(t, issue(t, ending, Identity{Client: "a"}), lastingCA)
	if left := f.Ends().Sub(now); left > time.Minute {
		t.Errorf("got expiry in %s, want at most 1m, the lifetime of the CA", left)
	}
	if _, err := ending.Issue(Request{Identity: Identity{Client: "a"}, Valid: time.Hour}, now.Add(time.Hour)); err == nil {
		t.Error("an expired CA issued a certificate")
	}
}

// TestEitherServesTLSAndPlaintext checks that one listener serves both kinds of connections.
func TestEitherServesTLSAndPlaintext(t *testing.T) {
	a, ca := authority(t)
	f, _ := files(t, issue(t, a, Identity{Member: true}), ca)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	both := Either(l, f.Server(false, nil))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.TLS != nil) }), ReadHeaderTimeout: time.Minute}
	served := make(chan error, 1)
	go func() { served <- server.Serve(both) }()
	silent, err := net.Dial("tcp", l.Addr().String()) // An idle connection must not block the others.
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: f.Client(nil), DisableKeepAlives: true}}
	for scheme, want := range map[string]string{"http": "false", "https": "true"} {
		resp, err := client.Get(scheme + "://" + l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || string(text) != want {
			t.Errorf("%s: got %q, %v, want %q", scheme, text, err, want)
		}
	}
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

// TestCredentialsFollowRotation checks that the same gRPC credentials work before and after both sides rotate their certificates.
func TestCredentialsFollowRotation(t *testing.T) {
	first, firstCA := authority(t)
	second, secondCA := authority(t)
	server, writeServer := files(t, issue(t, first, Identity{Member: true}), firstCA)
	client, writeClient := files(t, issue(t, first, Identity{Client: "a"}), firstCA)
	for _, plaintext := range []bool{false, true} {
		writeServer(issue(t, first, Identity{Member: true}), firstCA)
		writeClient(issue(t, first, Identity{Client: "a"}), firstCA)
		for _, f := range []*Files{server, client} {
			if _, err := f.Reload(); err != nil {
				t.Fatal(err)
			}
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		g := grpc.NewServer(grpc.Creds(server.ServerCredentials(true, plaintext)))
		healthpb.RegisterHealthServer(g, health.NewServer())
		served := make(chan error, 1)
		go func() { served <- g.Serve(l) }()
		call := func(c credentials.TransportCredentials) error {
			conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(c))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_, err = healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
			return err
		}
		credentials := client.Credentials()
		if err := call(credentials); err != nil {
			t.Error(err)
		}
		if err := call(insecure.NewCredentials()); (err == nil) != plaintext {
			t.Errorf("without TLS, where plaintext is %v: %v", plaintext, err)
		}
		writeServer(issue(t, second, Identity{Member: true}), secondCA)
		writeClient(issue(t, second, Identity{Client: "a"}), secondCA)
		for _, f := range []*Files{server, client} {
			if changed, err := f.Reload(); !changed || err != nil {
				t.Fatal(changed, err)
			}
		}
		if err := call(credentials); err != nil {
			t.Errorf("after a rotation: %v", err)
		}
		g.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}
