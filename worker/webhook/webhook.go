package webhook

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/worker"
)

const (
	defaultTimeout     = 5 * time.Minute
	defaultSnooze      = 30 * time.Second
	maxSnooze          = 24 * time.Hour
	defaultBusyTimeout = 24 * time.Hour
	// errorBody is the number of bytes of a response body that are included in the error.
	errorBody = 2 << 10
	// drainBytes is the maximum number of bytes that are read and discarded so that the connection can be reused.
	drainBytes = 256 << 10
)

// Config configures the webhook.
type Config struct {
	// URL receives a POST request for each attempt.
	URL string
	// Header is added to each request.
	Header http.Header
	// Timeout limits each request. The default is 5 min. The task's timeout also applies.
	Timeout time.Duration
	// Snooze is the delay for a 429 or 503 response without Retry-After. The default is 30 s.
	Snooze time.Duration
	// Patience is the task age up to which 429 and 503 snooze the task; after that, they are failures. The default is 24 h, and a negative
	// value is unlimited.
	Patience time.Duration
	// Client sends the requests. The default has one connection per handler. Redirects are followed only if it has a CheckRedirect, because
	// most redirects turn a POST into a GET without a body.
	Client *http.Client
	// Now is the clock used for a Retry-After date. The default is time.Now.
	Now func() time.Time
}

// Handler returns a handler that calls the URL once for each attempt.
func Handler(config Config) (worker.HandlerFunc, error) {
	u, err := url.Parse(config.URL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("webhook: %q is not an http or https URL: want one such as http://127.0.0.1:8080/tasks", config.URL)
	}
	if config.Timeout < 0 || config.Snooze < 0 {
		return nil, errors.New("webhook: a duration is negative")
	}
	if config.Timeout == 0 {
		config.Timeout = defaultTimeout
	}
	if config.Snooze == 0 {
		config.Snooze = defaultSnooze
	}
	if config.Patience == 0 {
		config.Patience = defaultBusyTimeout
	}
	if config.Now == nil {
		config.Now = time.Now
	}
	if config.Client == nil {
		transport := http.DefaultTransport.(*http.Transport).Clone()
		transport.MaxIdleConnsPerHost = transport.MaxIdleConns
		config.Client = &http.Client{Transport: transport}
	}
	if config.Client.CheckRedirect == nil {
		caller := *config.Client
		caller.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		config.Client = &caller
	}
	return config.call, nil
}

// call runs one attempt.
func (c Config) call(ctx context.Context, t *worker.RawTask) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL, bytes.NewReader(t.Payload))
	if err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	c.setHeader(req.Header, t)
	resp, err := c.Client.Do(req)
	if err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	defer func() {
		_, _ = io.CopyN(io.Discard, resp.Body, drainBytes) // allows the connection to be reused
		_ = resp.Body.Close()
	}()
	body, err := io.ReadAll(io.LimitReader(resp.Body, worker.ResultLimit+1))
	if err != nil {
		return fmt.Errorf("webhook: reading the answer: %w", err)
	}
	return c.outcome(t, resp, body)
}

func (c Config) setHeader(h http.Header, t *worker.RawTask) {
	contentType := "application/octet-stream"
	if json.Valid(t.Payload) {
		contentType = "application/json"
	}
	h.Set("Content-Type", contentType)
	h.Set("X-Rowlock-Task-Id", t.ID)
	h.Set("X-Rowlock-Queue", t.Queue)
	h.Set("X-Rowlock-Kind", headerValue(t.Kind))
	h.Set("X-Rowlock-Attempt", strconv.Itoa(t.Attempt))
	h.Set("X-Rowlock-Token", strconv.FormatUint(t.Fence(), 10))
	setRelated(h, &t.Related)
	if t.TraceContext != "" {
		h.Set("Traceparent", headerValue(t.TraceContext))
	}
	for name, values := range c.Header {
		h[name] = values
	}
}

// headerValue percent-encodes control characters, which a header cannot contain. Older servers accepted them in kinds, and every attempt of
// such a task would otherwise fail.
func headerValue(s string) string {
	var out strings.Builder
	for i := range len(s) {
		if s[i] < ' ' || s[i] == 0x7f {
			fmt.Fprintf(&out, "%%%02X", s[i])
		} else {
			out.WriteByte(s[i])
		}
	}
	return out.String()
}

// outcome converts the response to a handler error.
func (c Config) outcome(t *worker.RawTask, resp *http.Response, body []byte) error {
	code := resp.StatusCode
	switch {
	case code >= 200 && code < 300 && len(body) > worker.ResultLimit:
		t.SetCutResult(body, resp.ContentLength)
		return nil
	case code >= 200 && code < 300:
		t.SetResultOrCut(body)
		return nil
	case isBusy(code) && (c.Patience < 0 || time.Since(t.EnqueuedAt) < c.Patience):
		pause := c.retryAfter(resp.Header.Get("Retry-After"))
		fmt.Fprintf(t.Output(), "put back for %s: the URL answered %s\n", pause, resp.Status)
		return worker.Snooze(pause)
	}
	err := fmt.Errorf("webhook: %s", resp.Status)
	if to := resp.Header.Get("Location"); code >= 300 && code < 400 && to != "" {
		err = fmt.Errorf("%w: the redirect to %q is not followed", err, to)
	}
	if text := bytes.TrimSpace(body[:min(len(body), errorBody)]); len(text) > 0 {
		err = fmt.Errorf("%w: %s", err, text)
	}
	if code >= 400 && code < 500 && code != http.StatusRequestTimeout && !isBusy(code) {
		return worker.Permanent(err)
	}
	return err
}

// isBusy reports whether a status code asks the caller to try again later.
func isBusy(code int) bool {
	return code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable
}

// retryAfter parses a Retry-After header, which holds seconds or a date (RFC 9110, 10.2.3).
func (c Config) retryAfter(value string) time.Duration {
	d := c.Snooze
	if s, err := strconv.ParseInt(value, 10, 32); err == nil {
		d = time.Duration(s) * time.Second
	} else if at, err := http.ParseTime(value); err == nil {
		d = at.Sub(c.Now())
	}
	return min(max(d, 0), maxSnooze)
}

// setRelated sets the headers that identify the task's schedule and batch.
func setRelated(h http.Header, r *worker.Related) {
	if r.Schedule != "" {
		h.Set("X-Rowlock-Schedule", r.Schedule)
		h.Set("X-Rowlock-Nominal-Time", r.NominalAt.UTC().Format(time.RFC3339))
	}
	if id := cmp.Or(r.CallbackOf, r.BatchID); id != "" {
		h.Set("X-Rowlock-Batch-Id", id)
	}
	if r.Callback != "" {
		h.Set("X-Rowlock-Batch-Callback", r.Callback)
	}
}
