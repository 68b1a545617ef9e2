package webhook_test

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/worker/webhook"
	"github.com/rowlock/rowlock/worker/workertest"
)

func TestErrorsOmitSecrets(t *testing.T) {
	headers := filepath.Join(t.TempDir(), "headers")
	if err := os.WriteFile(headers, []byte("X-Key: Bearer hunter2-header\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("X-Rowlock-Kind") {
		case "redirect":
			http.Redirect(w, r, "/moved"+r.RequestURI, http.StatusMovedPermanently)
		case "abort":
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, "Cannot POST ", html.EscapeString(r.RequestURI), r.URL.Query(), strings.Fields(r.Header.Get("X-Key")))
		}
	}))
	defer server.Close()
	url := strings.Replace(server.URL, "//", "//user:hunter2-password@", 1) + "/run/hunter2-in-the-path?a=1&code=hunter2%2Fquery"
	h, err := webhook.Handler(webhook.Config{URL: url, HeaderFile: headers})
	if err != nil {
		t.Fatal(err)
	}
	for kind, want := range map[string]string{"redirect": "/moved/run/", "abort": server.URL, "echo": "Cannot POST /run/"} {
		if got := fmt.Sprint(workertest.RunRaw(t, h, kind, nil).Err); strings.Contains(got, "hunter2") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q and no secret", kind, got, want)
		}
	}
	for _, invalid := range []string{"x" + url, strings.TrimPrefix(url, "http://")} {
		if _, err := webhook.Handler(webhook.Config{URL: invalid}); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want an error without secrets", invalid, err)
		}
	}
}
