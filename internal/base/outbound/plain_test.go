package outbound

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestPlainDescribesRealFailures(t *testing.T) {
	handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/secret/hang" {
			<-r.Context().Done()
		}
		panic(http.ErrAbortHandler)
	})
	plain := httptest.NewServer(handler)
	defer plain.Close()
	private := httptest.NewUnstartedServer(handler)
	private.Config.ErrorLog = log.New(io.Discard, "", 0)
	private.StartTLS()
	defer private.Close()
	held, err := new(net.Dialer).DialContext(t.Context(), "tcp", plain.Listener.Addr().String()) // its local port has no listener
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()

	for _, c := range []struct {
		url     string
		timeout time.Duration
		want    string
	}{
		{plain.URL + "/secret/hang", 50 * time.Millisecond, "no response within 50ms"},
		{plain.URL + "/secret", time.Minute, "the connection was closed before a complete response"},
		{"http://" + held.LocalAddr().String() + "/secret", time.Minute, "connection refused"},
		{private.URL + "/secret", time.Minute, "its certificate is not signed by a trusted authority"},
		{strings.Replace(plain.URL, "http", "https", 1), time.Minute, "the URL begins with https, but the server does not use TLS"},
	} {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url, nil)
		response, err := (&http.Client{Timeout: c.timeout, Transport: NewTransport(Config{Direct: true})}).Do(request)
		if err == nil {
			response.Body.Close()
			t.Fatalf("%s: the request succeeded", c.url)
		}
		if got := Plain(err, c.timeout); got.Error() != c.want {
			t.Errorf("%v: got %q, want %q", err, got, c.want)
		}
	}
}

func TestPlainKeepsTheCause(t *testing.T) {
	missing := &net.DNSError{Err: "no such host", IsNotFound: true}
	for cause, want := range map[error]string{
		context.DeadlineExceeded:                       "no response within 1s",
		&net.OpError{Op: "dial", Err: missing}:         "the host name was not found",
		&net.OpError{Op: "proxyconnect", Err: missing}: "cannot reach the proxy: the host name was not found",
		errors.New("something rare"):                   "something rare",
	} {
		got := Plain(&url.Error{Op: "Post", URL: "http://127.0.0.1/secret", Err: cause}, time.Second)
		if got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("got %q, want %q with the cause %v", got, want, cause)
		}
	}
}
