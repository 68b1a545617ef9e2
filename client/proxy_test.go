package client_test

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

func TestErrorsBehindAProxy(t *testing.T) {
	for want, start := range map[string]func(*httptest.Server){
		"502 (Bad Gateway)": (*httptest.Server).Start,
		"may require TLS":   (*httptest.Server).StartTLS,
	} {
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			w.WriteHeader(http.StatusBadGateway)
			_, _ = w.Write([]byte("<html>\r\n<h1>Bad Gateway</h1>\r\n</html>"))
		}))
		proxy.Config.ErrorLog, proxy.Config.Protocols = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError), &http.Protocols{}
		proxy.Config.Protocols.SetUnencryptedHTTP2(true)
		start(proxy)
		defer proxy.Close()
		c := newClient(t, client.Config{
			Addrs: []string{proxy.Listener.Addr().String()}, RetryFor: time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		})
		_, err := c.Queues().Get(t.Context(), "mail")
		if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "<h1>") {
			t.Errorf("got %v, want %q without the page", err, want)
		}
	}
}
