package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
)

func TestHostAndOrigin(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		allowing := func(hosts ...string) *rpctest.Member {
			return servertest.Start(t, rpctest.WithAPI(func(c *rpc.Config) { c.AllowedHosts = hosts }))
		}
		plain, proxied, unchecked := allowing(), allowing("Proxy.example", "localhost:8080"), allowing("*")
		guarded, _ := servertest.StartGuarded(t, 1)
		optional, _ := servertest.StartGuarded(t, 1, rpctest.WithAPI(func(c *rpc.Config) { c.Anonymous = true }))
		for i, c := range []struct {
			server             *rpctest.Member
			path, host, origin string
			want               int
		}{
			{plain, "/v1/queues", "127.0.0.1:7302", "", 200},
			{plain, "/v1/queues", "[::1]:9000", "http://[::1]:9000", 200},
			{plain, "/v1/queues", "LOCALHOST.", "", 200},
			{plain, "/v1/queues", "rowlock.localhost", "http://rowlock.localhost", 200},
			{plain, "/v1/queues", "other.example", "", 403},
			{plain, "/v1/queues", "localhost.other.example", "", 403},
			{plain, "/v1/queues", "127.0.0.1.other.example", "", 403},
			{plain, "/v1/queues", "localhost:7302", "http://other.example", 403},
			{plain, "/v1/queues", "localhost:7302", "http://localhost:3000", 403},
			{plain, "/v1/queues", "localhost:7302", "http://192.0.2.1:7302", 403},
			{plain, "/v1/queues", "localhost:7302", "null", 403},
			{plain, "/v1/events", "other.example", "", 403},
			{plain, "/metrics", "other.example", "", 403},
			{plain, "/healthz", "other.example", "", 200},
			{proxied, "/v1/queues", "proxy.example", "http://proxy.example:8080", 200},
			{proxied, "/v1/queues", "127.0.0.1:7302", "https://proxy.example", 200},
			{proxied, "/v1/queues", "127.0.0.1:7302", "http://localhost:8080", 200},
			{proxied, "/v1/queues", "127.0.0.1:7302", "http://localhost:3000", 403},
			{proxied, "/v1/queues", "proxy.example", "http://other.example", 403},
			{unchecked, "/v1/queues", "other.example", "", 200},
			{guarded[0], "/v1/queues", "other.example", "", 401},
			{optional[0], "/v1/queues", "other.example", "", 403},
		} {
			r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+c.server.Server.HTTPAddr()+c.path, nil)
			r.Host = c.host
			r.Header.Set("Origin", c.origin)
			response, err := c.server.HTTP.Do(r)
			c.server.Check(err)
			if response.Body.Close(); response.StatusCode != c.want {
				t.Errorf("%d: %s with Host %q and Origin %q: status %d, want %d", i, c.path, c.host, c.origin, response.StatusCode, c.want)
			}
		}
	})
}

func TestInvalidAllowedHosts(t *testing.T) {
	for _, host := range []string{"", "https://a.example", "a.example/path", "*.example", "a.example:http", ":80", "user@a.example"} {
		if rpc.CheckAllowedHosts([]string{host}) == nil {
			t.Errorf("%q was accepted", host)
		}
	}
}
