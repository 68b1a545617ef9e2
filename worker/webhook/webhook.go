package webhook

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

const (
	defaultTimeout     = 5 * time.Minute
	defaultSnooze      = 30 * time.Second
	minRetryAfter      = time.Second
	maxSnooze          = 24 * time.Hour
	defaultBusyTimeout = 24 * time.Hour
	// errorBody is the number of bytes of a response body that are included in the error.
	errorBody = 2 << 10
	// drainBytes is the maximum number of bytes that are read and discarded so that the connection
	// can be reused.
	drainBytes = 256 << 10
	// maxIdle is the number of idle connections that are kept.
	maxIdle = 100
)

// Config configures the webhook.
type Config struct {
	// URL receives a POST request for each attempt.
	URL string
	// Header is added to each request.
	Header http.Header
	// SecretFile holds secrets of the form whsec_BASE64, one per line. Each request is signed with
	// all of them, as the Standard Webhooks specification describes, and its webhook-id is the task
	// ID. This and the following files are read for each request, so they can be rotated.
	SecretFile string
	// HeaderFile holds headers to add to each request, one "Name: value" per line.
	HeaderFile string
	// CAFile holds the CAs to trust instead of the system's. CertFile and KeyFile hold a client
	// certificate and its key. They are in PEM format, and cannot be combined with Client.
	CAFile, CertFile, KeyFile string
	// PauseWorker pauses the whole worker while the endpoint is failing, and postpones tasks that
	// cannot be sent. See the package documentation. Set it if the worker has no other handler.
	PauseWorker bool
	// HoldKey makes a 429 response hold the task's fair key for Retry-After, as worker.HoldKey does,
	// instead of slowing the worker down. Set it if the endpoint responds with 429 for one customer
	// at a time. It has no effect on a task without a fair key or older than Patience, or below
	// feature level 9.
	HoldKey bool
	// MaxOutage is how long PauseWorker waits for the endpoint, after which all failures count again.
	// The default is unlimited.
	MaxOutage time.Duration
	// Timeout limits each request. The default is the task's timeout, which always applies, or 5 min
	// if the task has none.
	Timeout time.Duration
	// Snooze is the delay for a 429 or 503 response without Retry-After. The default is 30 s.
	Snooze time.Duration
	// Patience is the task age up to which 429 and 503 snooze the task; after that, they are
	// failures. The default is 24 h, and a negative value is unlimited.
	Patience time.Duration
	// BusyStatus lists further status codes, from 400 to 599, to treat like 429 and 503. The task is
	// sent again without using an attempt, so list a code only if it means that the handler did not
	// run, or if the handler is idempotent.
	BusyStatus []int
	// Client sends the requests. The default has one connection per handler. Redirects are followed
	// only if it has a CheckRedirect, because most redirects turn a POST into a GET without a body.
	Client *http.Client
	// Now is the clock used for a Retry-After date. The default is time.Now.
	Now func() time.Time
}

// Handler returns a handler that calls the URL once for each attempt.
func Handler(config Config) (worker.HandlerFunc, error) {
	u, err := url.Parse(config.URL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("webhook: %q is not an http or https URL: want one such as http://127.0.0.1:8080/tasks",
			abbreviate(config.URL))
	}
	if config.Timeout < 0 || config.Snooze < 0 || config.MaxOutage < 0 {
		return nil, errors.New("webhook: a duration is negative")
	}
	for _, code := range config.BusyStatus {
		if code < 400 || code > 599 {
			return nil, fmt.Errorf("webhook: busy status %d: want 400 to 599", code)
		}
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
	e := &endpoint{Config: config, url: u, credentials: outbound.Credentials{
		SecretFile: config.SecretFile, HeaderFile: config.HeaderFile, CA: config.CAFile, Cert: config.CertFile, Key: config.KeyFile,
	}}
	if err := e.setClient(); err != nil {
		return nil, fmt.Errorf("webhook: %w", err)
	}
	if config.PauseWorker {
		e.breaker = &breaker{name: u.Scheme + "://" + u.Host, maxOutage: config.MaxOutage}
	}
	return e.call, nil
}

// endpoint calls one URL.
type endpoint struct {
	Config
	url         *url.URL
	credentials outbound.Credentials
	breaker     *breaker // nil unless PauseWorker is set
}

// setClient validates the credentials and completes the HTTP client.
func (e *endpoint) setClient() error {
	switch {
	case e.credentials.UsesTLS() && e.Client != nil:
		return errors.New("a CA or client certificate cannot be combined with Client")
	case e.credentials.UsesTLS() && e.url.Scheme != "https":
		return errors.New("a CA or client certificate requires an https URL")
	case e.Client == nil:
		e.Client = &http.Client{Transport: e.credentials.Transport(outbound.Config{KeepAlive: true, MaxIdle: maxIdle, HTTP2: true})}
	}
	if e.Client.CheckRedirect == nil {
		caller := *e.Client
		caller.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		e.Client = &caller
	}
	return e.credentials.Check()
}

// call runs one attempt.
func (e *endpoint) call(ctx context.Context, t *worker.RawTask) error {
	if j := journal.From(ctx); j != nil {
		j.Delegated.Store(true)
	}
	began := time.Now()
	seen, err := e.post(ctx, t)
	if e.breaker != nil && e.breaker.observe(t, t.ID, seen, began, time.Now()) {
		t.Unreached("the endpoint cannot be reached")
		return t.Postpone(0)
	}
	return err
}

// post sends the request. It returns what the result says about the endpoint, and the task's outcome.
func (e *endpoint) post(ctx context.Context, t *worker.RawTask) (observation, error) {
	if e.Timeout > 0 || t.Timeout == 0 { // the worker enforces the task's timeout
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(e.Timeout, defaultTimeout))
		defer cancel()
	}
	var connecting, responded atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { connecting.Store(true) },
		GotFirstResponseByte: func() { responded.Store(true) },
		GotConn:              func(httptrace.GotConnInfo) { connecting.Store(false) },
	})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.URL, bytes.NewReader(t.Payload))
	if err != nil {
		return observation{}, fmt.Errorf("webhook: %w", outbound.WithoutURL(err))
	}
	e.setHeader(req.Header, t)
	added, err := e.credentials.Authenticate(req, t.ID, t.Payload, e.Now())
	if err != nil {
		return observeError(ctx, err, false), fmt.Errorf("webhook: %w", err)
	}
	decode := req.Header.Get("Accept-Encoding") == ""
	if decode {
		req.Header.Set("Accept-Encoding", "gzip")
	}
	resp, err := e.Client.Do(req)
	if err != nil {
		err = outbound.WithoutURL(err)
		seen := observeError(ctx, err, connecting.Load())
		if responded.Load() && seen.kind == unreachable { // the handler ran, and redirected to an unreachable address
			seen.kind = failing
		}
		return seen, fmt.Errorf("webhook: POST to %s://%s: %w", e.url.Scheme, e.url.Host, err)
	}
	defer func() {
		_, _ = io.CopyN(io.Discard, resp.Body, drainBytes) // allows the connection to be reused
		_ = resp.Body.Close()
	}()
	body, err := readBody(resp, decode)
	if err != nil {
		return observation{}, fmt.Errorf("webhook: reading the answer: %w", err)
	}
	if e.holdsKey(ctx, t, resp.StatusCode) {
		pause := e.retryAfter(resp.Header.Get("Retry-After"))
		fmt.Fprintf(t.Output(), "the fair key is held for %s: the endpoint responded with 429\n", pause)
		return observation{kind: working}, worker.HoldKey(pause, "the endpoint responded with 429")
	}
	hide := func(text string) string { return redact(text, e.url, e.Header, added) }
	return e.observeStatus(resp.StatusCode), e.outcome(t, resp, body, hide)
}

// readBody reads enough of a response to tell whether it exceeds worker.ResultLimit, and
// decompresses it if decode is set. It returns invalid gzip data unchanged, because an error would
// repeat a task that has succeeded.
func readBody(resp *http.Response, decode bool) ([]byte, error) {
	const limit = worker.ResultLimit + 1
	if !decode || !strings.EqualFold(resp.Header.Get("Content-Encoding"), "gzip") {
		return io.ReadAll(io.LimitReader(resp.Body, limit))
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, 2*limit)) // compression can enlarge data
	if z, err := gzip.NewReader(bytes.NewReader(body)); err == nil {
		if plain, err := io.ReadAll(io.LimitReader(z, limit)); err == nil {
			body, resp.ContentLength = plain, -1
		}
	}
	return body, err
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

// headerValue percent-encodes control characters, which a header cannot contain. Older servers
// accepted them in kinds, and every attempt of such a task would otherwise fail.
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

// outcome converts the response to a handler error. hide removes secrets from text that the
// endpoint has sent.
func (c Config) outcome(t *worker.RawTask, resp *http.Response, body []byte, hide func(string) string) error {
	code := resp.StatusCode
	switch {
	case code >= 200 && code < 300 && len(body) > worker.ResultLimit:
		t.SetCutResult(body, resp.ContentLength)
		return nil
	case code >= 200 && code < 300:
		t.SetResultOrCut(body)
		return nil
	case c.snoozes(t, code):
		pause := c.retryAfter(resp.Header.Get("Retry-After"))
		fmt.Fprintf(t.Output(), "put back for %s: the URL answered %s\n", pause, hide(resp.Status))
		if code != http.StatusTooManyRequests { // which is a working limit
			t.Unreached(fmt.Sprintf("the endpoint responded with %d", code))
		}
		return worker.Snooze(pause)
	}
	err := fmt.Errorf("webhook: %s", hide(resp.Status))
	if to := resp.Header.Get("Location"); code >= 300 && code < 400 && to != "" {
		err = fmt.Errorf("%w: the redirect to %q is not followed", err, hide(withoutQuery(to)))
	}
	text := hide(string(body[:min(len(body), drainBytes)])) // before truncation, which could split a secret
	text = strings.TrimSpace(text[:min(len(text), errorBody)])
	if text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	if code >= 400 && code < 500 && code != http.StatusRequestTimeout && !c.isBusy(code) {
		return worker.Permanent(err)
	}
	return err
}

// holdsKey reports whether a status code holds the task's fair key. If no hold protects the
// endpoint, the worker must slow down.
func (c Config) holdsKey(ctx context.Context, t *worker.RawTask, code int) bool {
	if !c.HoldKey || code != http.StatusTooManyRequests || t.FairKey == "" || !c.snoozes(t, code) {
		return false
	}
	j := journal.From(ctx)
	return j != nil && j.Task().GetFeatureLevel() >= protocol.LevelHolds
}

// snoozes reports whether a status code postpones the task according to Retry-After.
func (c Config) snoozes(t *worker.RawTask, code int) bool {
	return c.isBusy(code) && (c.Patience < 0 || time.Since(t.EnqueuedAt) < c.Patience)
}

// isBusy reports whether a status code asks the caller to try again later.
func (c Config) isBusy(code int) bool {
	return code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable || slices.Contains(c.BusyStatus, code)
}

// retryAfter parses a Retry-After header, which holds seconds or a date (RFC 9110, 10.2.3). The
// minimum keeps an endpoint that responds with 0, or with a date from a slow clock, from receiving
// the same task in a tight loop.
func (c Config) retryAfter(value string) time.Duration {
	if s, err := strconv.ParseFloat(value, 64); (err == nil || errors.Is(err, strconv.ErrRange)) && !math.IsNaN(s) {
		return time.Duration(min(max(s, minRetryAfter.Seconds()), maxSnooze.Seconds()) * float64(time.Second))
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(at.Sub(c.Now()), minRetryAfter), maxSnooze)
	}
	return min(c.Snooze, maxSnooze)
}

// setRelated sets the headers that identify the task's schedule and batch, and the dead letter that
// a failure task reports.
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
	if f := r.Failure; f != nil {
		h.Set("X-Rowlock-Failed-Task-Id", f.TaskID)
		h.Set("X-Rowlock-Failed-Kind", headerValue(f.Kind))
		h.Set("X-Rowlock-Failed-Queue", f.Queue)
		h.Set("X-Rowlock-Failed-Reason", f.Reason)
		h.Set("X-Rowlock-Failed-Error", escapeError(f.Error))
	}
}

// maxErrorHeader keeps a request within the 8 KiB of headers that common servers accept.
const maxErrorHeader = 2 << 10

// escapeError percent-encodes an error message, which may have several lines. It keeps the end of a
// long message, which has the cause.
func escapeError(message string) string {
	for escaped := url.PathEscape(message); ; escaped = url.PathEscape(message) {
		if len(escaped) <= maxErrorHeader {
			return escaped
		}
		message = strings.ToValidUTF8(message[(len(escaped)-maxErrorHeader+2)/3:], "") // a byte takes at most three
	}
}
