package alert

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rowlock/rowlock/internal/base/outbound"
)

// TestCovers only classifies URLs. It sends no request.
func TestCovers(t *testing.T) {
	c := Credentials{URLs: []string{"https://ops.example/hooks/", "http://all.example"}}
	for text, want := range map[string]bool{
		"https://ops.example/hooks": true, "https://OPS.example:443/hooks/a?b": true, "http://all.example/any": true,
		"https://ops.example/hooks2": false, "http://ops.example/hooks": false, "https://ops.example:8443/hooks": false,
		"https://ops.example.test/hooks": false, "https://ops.example@other.test/hooks": false, "https://ops.example/hooks/%2e%2e/a": false,
	} {
		if u, _ := url.Parse(text); c.covers(u) != want {
			t.Errorf("%s: got %t, want %t", text, !want, want)
		}
	}
}

func TestCredentialsGoOnlyToListedWebhooks(t *testing.T) {
	secret := "whsec_" + strings.Repeat("A", 32)
	files := outbound.Credentials{SecretFile: filepath.Join(t.TempDir(), "secret"), HeaderFile: filepath.Join(t.TempDir(), "headers")}
	for path, text := range map[string]string{files.SecretFile: secret, files.HeaderFile: "Authorization: Bearer key"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	receiver, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		signed, authorized := receiver.Verify(body, r.Header) == nil, r.Header.Get("Authorization") == "Bearer key"
		if want := r.URL.Path == "/listed/a"; signed != want || authorized != want {
			t.Errorf("%s: got signed=%t and authorized=%t, want %t", r.URL.Path, signed, authorized, want)
		}
		if !signed {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	s := newSender(Credentials{Files: files, URLs: []string{server.URL + "/listed"}}, nil)
	r := Record{Name: "a.b", Due: "a.b-1", URL: server.URL + "/listed/a"}
	if err := r.send(t.Context(), s, r.buildMessage(test, "c", time.Now())); err != nil {
		t.Errorf("a listed webhook: got %v, want no error", err)
	}
	r.URL = server.URL + "/other"
	if err := r.send(t.Context(), s, r.buildMessage(test, "c", time.Now())); err == nil || !strings.Contains(err.Error(), "--alert-urls") {
		t.Errorf("another webhook: got %v, want an error that names --alert-urls", err)
	}
}
