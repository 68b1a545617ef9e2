package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestMetricsMayTakeLongerThanSimpleRequest(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(dialTimeout + time.Second) // fixed wait: the response must outlast that timeout
		fmt.Fprintln(w, "# TYPE up gauge\nup 1")
	}))
	defer server.Close()
	values, err := new(Doctor).fetch(t.Context(), server.Listener.Addr().String(), "/metrics")
	if up, _ := values.gauge("up"); err != nil || up != 1 {
		t.Errorf("got %v and error %v, want 1", up, err)
	}
}
