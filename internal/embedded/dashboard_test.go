package embedded_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
)

// TestDashboardLeavesCompressionAndRedirectsToTheRouter sends the paths that middleware for trailing slashes produces.
func TestDashboardLeavesCompressionAndRedirectsToTheRouter(t *testing.T) {
	dashboard := rowlock.OpenTest(t).Dashboard("/admin/my jobs/")
	get := func(want int, path string) string {
		t.Helper()
		request, response := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
		request.Header.Set("Accept-Encoding", "gzip")
		dashboard.ServeHTTP(response, request)
		if response.Code != want || response.Header().Get("Content-Encoding") != "" {
			t.Errorf("%s: got %d with %v, want %d without compression", path, response.Code, response.Header(), want)
		}
		return response.Body.String()
	}
	const prefix = "/admin/my%20jobs"
	for _, slash := range []string{"", "/"} {
		links := regexp.MustCompile(`(?:src|href)="([^"]+)"`).FindAllStringSubmatch(get(200, prefix+slash), -1)
		if len(links) < 3 {
			t.Fatalf("the page has the links %v", links)
		}
		for _, link := range links {
			get(200, must(must(url.Parse(prefix+slash)).Parse(link[1])).String()+slash)
		}
		for path, want := range map[string]int{
			"/metrics": 200, "/v1/queues": 200, "/v1": 404, "/dashboard": 404, "//v1/queues": 404, "/metrics/../v1/queues": 404, "v1/queues": 404,
		} {
			get(want, prefix+path+slash)
		}
	}
}

func TestOpenStreamsDoNotBlockShutdown(t *testing.T) {
	t.Parallel()
	host := httptest.NewServer(rowlock.OpenTest(t).Dashboard("/"))
	defer host.Close()
	live := must(host.Client().Post(host.URL+"/v1/live", "application/json", strings.NewReader(`{"calls": [{"path": "queues"}]}`)))
	defer live.Body.Close()
	events := must(host.Client().Get(host.URL + "/v1/events"))
	defer events.Body.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	check(t, host.Config.Shutdown(ctx))
	for _, stream := range []*http.Response{live, events} {
		if text := string(must(io.ReadAll(stream.Body))); stream.StatusCode != http.StatusOK || strings.Contains(text, "event: error") {
			t.Errorf("%s: got %s and %q, want a stream that ends without an error", stream.Request.URL.Path, stream.Status, text)
		}
	}
}
