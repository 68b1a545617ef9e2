package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/store"
)

// A process that has joined an embedded server forwards the requests of its dashboard handler to
// the host, through a socket in the data directory. The two processes may run different versions,
// so the headers below must not change.
const (
	prefixHeader = "Rowlock-Prefix"      // the escaped prefix at which the handler is mounted
	remoteHeader = "Rowlock-Remote-Addr" // the caller's address, for the audit log
)

const (
	// forwardFor is how long a request is retried while no process hosts the server. It equals the
	// default of client.Config.RetryFor.
	forwardFor   = 30 * time.Second
	forwardRetry = 20 * time.Millisecond
	// responseTimeout ends the wait for a frozen host. It exceeds the longest poll.
	responseTimeout = 2 * time.Minute
	// maxRetriedBody is the size of the largest body that is kept for a retry, which is also the
	// largest that the API accepts.
	maxRetriedBody = 8 << 20
	maxErrorBody   = 64 << 10
)

// serveJoined serves the dashboard's socket until stop is called. Only the owner of the data
// directory can open it.
func (s *Server) serveJoined() (stop func()) {
	if s.dashboard == nil {
		return func() {}
	}
	web := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			prefix, _ := url.PathUnescape(r.Header.Get(prefixHeader))
			r.RemoteAddr = r.Header.Get(remoteHeader)
			s.Handler(prefix).ServeHTTP(w, r)
		}),
		ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(s.config.Logger.Handler(), slog.LevelDebug),
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := web.Serve(s.dashboard); !errors.Is(err, http.ErrServerClosed) {
			s.config.Logger.Error("the other processes cannot serve the dashboard", "error", err)
		}
	})
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // the API has stopped, so only responses remain to be sent
		defer cancel()
		if web.Shutdown(ctx) != nil {
			_ = web.Close()
		}
		serving.Wait()
	}
}

// ForwardDashboard returns a handler that forwards to Server.Handler of whichever process hosts the
// server in dir, until running is done.
func ForwardDashboard(running context.Context, dir store.Dir, prefix string, logger *slog.Logger) http.Handler {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", dir.DashboardSocket())
	}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = "localhost" // the Host header stays, for the cross-origin check
			r.Out.Header.Set(prefixHeader, url.PathEscape(prefix))
			r.Out.Header.Set(remoteHeader, r.In.RemoteAddr)
			if r.Out.Header.Get("Idempotency-Key") == "" { // a retry must not repeat a change
				r.Out.Header.Set("Idempotency-Key", rand.Text())
			}
		},
		Transport: retryingTransport{running, &http.Transport{
			DialContext: dial, DisableKeepAlives: true, DisableCompression: true, ResponseHeaderTimeout: responseTimeout,
		}},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_ = json.NewEncoder(w).Encode(apiError{codes.Unavailable, "UNAVAILABLE", "no process serves the dashboard: " + err.Error(), ""})
		},
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
}

// apiError is the body of the HTTP API's errors.
type apiError struct {
	Code    codes.Code `json:"code"`
	Status  string     `json:"status"`
	Message string     `json:"message"`
	Reason  string     `json:"reason,omitempty"`
}

// retryingTransport repeats a request while the host is missing, starting or stopping.
type retryingTransport struct {
	running context.Context
	next    http.RoundTripper
}

var errDisconnected = errors.New("this process has closed its server")

func (t retryingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		defer r.Body.Close()
		var err error
		if body, err = io.ReadAll(io.LimitReader(r.Body, maxRetriedBody+1)); err != nil {
			return nil, err
		}
	}
	var until time.Time
	for t.running.Err() == nil {
		attempt := r.Clone(r.Context())
		if r.Body != nil { // if the body is too large, the host gets enough of it to refuse it
			attempt.Body = io.NopCloser(bytes.NewReader(body))
			attempt.ContentLength = int64(len(body))
		}
		response, err := t.next.RoundTrip(attempt)
		if err == nil {
			err = hostChanging(response)
		}
		if err == nil {
			return response, nil
		}
		if until.IsZero() {
			until = time.Now().Add(forwardFor)
		}
		if time.Now().After(until) {
			return nil, err
		}
		select {
		case <-r.Context().Done():
			return nil, err
		case <-time.After(forwardRetry):
		}
	}
	return nil, errDisconnected
}

// hostChanging returns an error, and closes the response, if the next host would serve the request.
func hostChanging(response *http.Response) error {
	if response.StatusCode != http.StatusServiceUnavailable {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxErrorBody))
	if err = errors.Join(err, response.Body.Close()); err != nil {
		return err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	var e apiError
	if json.Unmarshal(body, &e) == nil && slices.Contains([]string{"", "stopping", "not_leader", "unknown_outcome"}, e.Reason) {
		return errors.New(e.Message)
	}
	return nil
}
