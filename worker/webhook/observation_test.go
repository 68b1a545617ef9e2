package webhook

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/worker"
)

func TestFailuresBeforeTheApplicationAreUnreachable(t *testing.T) {
	start := func(auth tls.ClientAuthType) *httptest.Server {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if to := r.URL.Query().Get("to"); to != "" {
				w.Header().Set("Location", to)
				w.WriteHeader(http.StatusSeeOther)
			}
			if r.URL.Path == "/abort" {
				panic(http.ErrAbortHandler)
			}
		}))
		s.TLS = &tls.Config{ClientAuth: auth, MaxVersion: tls.VersionTLS12}
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s
	}
	open, mutual := start(tls.NoClientCert), start(tls.RequireAnyClientCert)
	ca := filepath.Join(t.TempDir(), "ca")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: open.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name, url string
		files     outbound.Credentials
		want      observationKind
	}{
		{"a private CA", open.URL, outbound.Credentials{CA: ca}, working},
		{"an unknown CA", open.URL, outbound.Credentials{}, unreachable},
		{"no client certificate", mutual.URL, outbound.Credentials{CA: ca}, unreachable},
		{"a lost CA file", open.URL, outbound.Credentials{CA: ca + "x"}, unreachable},
		{"a lost secret file", open.URL, outbound.Credentials{CA: ca, SecretFile: ca + "x"}, unreachable},
		{"a broken connection", open.URL + "/abort", outbound.Credentials{CA: ca}, failing},
		{"a redirect to an endpoint that refuses the connection", open.URL + "/?to=" + mutual.URL, outbound.Credentials{CA: ca}, failing},
	} {
		u, _ := url.Parse(row.url)
		client := &http.Client{Transport: row.files.Transport(outbound.Config{})}
		e := &endpoint{Config: Config{URL: row.url, Timeout: time.Minute, Now: time.Now, Client: client}, url: u, credentials: row.files}
		if got, err := e.post(t.Context(), &worker.RawTask{ID: "1"}); got.kind != row.want {
			t.Errorf("%s: got %+v (%v), want kind %d", row.name, got, err, row.want)
		}
	}
}
