package access_test

import (
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc"
)

func withMetrics(config *rpc.Config) {
	registry := prometheus.NewRegistry()
	config.Registerer, config.Gatherer = registry, registry
}

func TestDenialsAreLoggedAndCounted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		file := must[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "log")))
		t.Cleanup(func() { file.Close() })
		c := start(t, withMetrics, func(config *rpc.Config) { config.Logger = slog.New(slog.NewTextHandler(file, nil)) })
		const wrong = "mistyped-secret"
		for range 10 {
			c.expect(codes.Unauthenticated, "", "ListQueues", `{}`)
			c.expect(codes.Unauthenticated, wrong, "ListQueues", `{}`)
			c.sendHTTP(wrong, http.MethodGet, "/v1/queues", "", false)
			c.sendHTTP(wrong, http.MethodPost, "/v1/live", "{}", false)
		}
		billing := c.grant("billing", "operator:billing.*")
		c.expect(codes.PermissionDenied, billing, "PurgeQueue", `{"name":"mail.out"}`)
		c.expect(codes.NotFound, billing, "PurgeQueue", `{"name":"billing.in"}`)
		c.sendHTTP(billing, http.MethodGet, "/metrics", "", false)
		c.sendHTTP(billing, http.MethodGet, "/v1/tokens", "", false)
		crossSite := must[*http.Request](t)(http.NewRequestWithContext(c.as(""), http.MethodPost, "http://"+c.api.HTTPAddr()+"/v1/tasks", nil))
		crossSite.Header.Set("Sec-Fetch-Site", "cross-site")
		must[*http.Response](t)(c.http.Do(crossSite)).Body.Close()
		time.Sleep(time.Second)
		c.expect(codes.Unauthenticated, wrong, "ListQueues", `{}`)

		_, metrics := c.sendHTTP(c.grant("prometheus", "viewer:*"), http.MethodGet, "/metrics", "", false)
		for _, want := range []string{`{reason="unauthenticated"} 41`, `{reason="denied"} 4`} {
			if !strings.Contains(metrics, "rowlock_api_requests_denied_total"+want+"\n") {
				t.Errorf("the metrics lack %s", want)
			}
		}
		log := string(must[[]byte](t)(os.ReadFile(file.Name())))
		for text, want := range map[string]int{
			"reason=unauthenticated": 11, "reason=denied": 4, "suppressed=30": 1, "from=127.77.0.1": 15, "billing may not": 3, wrong: 0, billing: 0,
		} {
			if got := strings.Count(log, text); got != want {
				t.Errorf("%q occurs %d times, want %d:\n%s", text, got, want, log)
			}
		}
	})
}
