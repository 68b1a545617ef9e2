package webhook_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/webhook"
	"github.com/rowlock/rowlock/worker/workertest"
)

// serve starts a server, and returns a handler that calls it.
func serve(t *testing.T, config webhook.Config, answer http.HandlerFunc) worker.HandlerFunc {
	t.Helper()
	s := httptest.NewServer(answer)
	t.Cleanup(s.Close)
	config.URL = s.URL + "/hook"
	h, err := webhook.Handler(config)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// TestStatusDeterminesOutcome checks the outcome and delay for each response status and Retry-After header.
func TestStatusDeterminesOutcome(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, row := range []struct {
		status int
		after  string
		kind   worker.OutcomeKind
		delay  time.Duration
	}{
		{200, "", worker.Completed, 0},
		{201, "", worker.Completed, 0},
		{204, "", worker.Completed, 0},
		{304, "", worker.Failed, 0},
		{400, "", worker.FailedForGood, 0},
		{404, "", worker.FailedForGood, 0},
		{408, "", worker.Failed, 0},
		{429, "7", worker.Snoozed, 7 * time.Second},
		{429, "", worker.Snoozed, time.Minute},
		{429, "nonsense", worker.Snoozed, time.Minute},
		{429, "NaN", worker.Snoozed, time.Minute},
		{429, "0", worker.Snoozed, time.Second},
		{503, "0", worker.Snoozed, time.Second},
		{429, "-5", worker.Snoozed, time.Second},
		{429, "2.5", worker.Snoozed, 2500 * time.Millisecond},
		{429, "Mon, 31 Dec 2029 23:00:00 GMT", worker.Snoozed, time.Second},
		{429, "Fri, 31 Dec 9999 23:59:59 GMT", worker.Snoozed, 24 * time.Hour},
		{429, "99999999999", worker.Snoozed, 24 * time.Hour},
		{429, strings.Repeat("9", 400), worker.Snoozed, 24 * time.Hour},
		{429, "999999999", worker.Snoozed, 24 * time.Hour},
		{503, "Tue, 01 Jan 2030 00:00:30 GMT", worker.Snoozed, 30 * time.Second},
		{500, "", worker.Failed, 0},
		{502, "", worker.Failed, 0},
	} {
		h := serve(t, webhook.Config{Snooze: time.Minute, Now: func() time.Time { return now }}, func(w http.ResponseWriter, _ *http.Request) {
			if row.after != "" {
				w.Header().Set("Retry-After", row.after)
			}
			w.WriteHeader(row.status)
			_, _ = io.WriteString(w, "body")
		})
		r := workertest.RunRaw(t, h, "job", nil)
		if r.Kind != row.kind || r.Delay != row.delay {
			t.Errorf("%d %q: %v %v %v, want %v %v", row.status, row.after, r.Kind, r.Delay, r.Err, row.kind, row.delay)
		}
		if r.Err != nil && row.status != 304 && !strings.HasSuffix(r.Err.Error(), ": body") {
			t.Errorf("%d: the error lacks the body: %v", row.status, r.Err)
		}
	}
}

// TestBusyResponseSnoozesUntilPatienceEnds checks that a 503 response snoozes a task and writes the reason to its output, but fails a task
// older than Config.Patience.
func TestBusyResponseSnoozesUntilPatienceEnds(t *testing.T) {
	h := serve(t, webhook.Config{Patience: time.Hour}, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	for since, want := range map[time.Duration]worker.OutcomeKind{time.Minute: worker.Snoozed, 2 * time.Hour: worker.Failed} {
		var said strings.Builder
		r := workertest.RunRaw(t, h, "job", nil, workertest.Task(func(t *worker.RawTask) {
			t.EnqueuedAt = time.Now().Add(-since)
			t.SetOutput(&said)
		}))
		if r.Kind != want || strings.Contains(said.String(), "put back for 30s: the URL answered 503 Service Unavailable") != (want == worker.Snoozed) {
			t.Errorf("after %s: %v %v, %q", since, r.Kind, r.Err, said.String())
		}
	}
}

func TestOnly429OfAKeyedTaskHoldsTheKey(t *testing.T) {
	for _, row := range []struct {
		option bool
		status int
		key    string
		age    time.Duration
		kind   worker.OutcomeKind
		holds  bool
	}{
		{true, 429, "acme", 0, worker.Snoozed, true},
		{false, 429, "acme", 0, worker.Snoozed, false},
		{true, 429, "", 0, worker.Snoozed, false},
		{true, 503, "acme", 0, worker.Snoozed, false},
		{true, 429, "acme", 25 * time.Hour, worker.Failed, false},
	} {
		h := serve(t, webhook.Config{HoldKey: row.option}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(row.status)
		})
		r := workertest.RunRaw(t, h, "job", nil, workertest.Task(func(t *worker.RawTask) {
			t.FairKey, t.EnqueuedAt = row.key, time.Now().Add(-row.age)
		}))
		if r.Kind != row.kind || r.HoldsKey != row.holds || r.Kind == worker.Snoozed && r.Delay != time.Second {
			t.Errorf("got %+v, want %+v", r.Outcome, row)
		}
	}
}

// TestRequestHasPayloadAndHeaders checks the request that an attempt sends.
func TestRequestHasPayloadAndHeaders(t *testing.T) {
	got := make(chan *http.Request, 1)
	h := serve(t, webhook.Config{Header: http.Header{"X-Secret": {"s"}}}, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(body)
		got <- r
	})
	r := workertest.RunRaw(t, h, "job", []byte(`{"a":1}`), workertest.Attempt(2), workertest.Task(func(t *worker.RawTask) {
		t.TraceContext = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		t.Related = worker.Related{
			Schedule: "nightly", NominalAt: time.Date(2026, 3, 29, 1, 0, 0, 0, time.UTC), CallbackOf: "B", Callback: "on_success",
			Failure: &client.FailedTask{TaskID: "D", Kind: "send", Queue: "mail", Reason: "failed", Error: strings.Repeat("x", 4000) + "\nno"},
		}
	}))
	if string(r.Outcome.Result) != `{"a":1}` {
		t.Errorf("result %q", r.Outcome.Result)
	}
	request := <-got
	if request.Method != http.MethodPost || request.URL.Path != "/hook" {
		t.Errorf("%s %s", request.Method, request.URL)
	}
	for name, want := range map[string]string{
		"Content-Type":      "application/json",
		"X-Rowlock-Task-Id": "0000000000001",
		"X-Rowlock-Queue":   "default",
		"X-Rowlock-Kind":    "job",
		"X-Rowlock-Attempt": "2",
		"X-Rowlock-Token":   "1",
		"Traceparent":       "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
		"X-Secret":          "s",

		"X-Rowlock-Schedule":       "nightly",
		"X-Rowlock-Nominal-Time":   "2026-03-29T01:00:00Z",
		"X-Rowlock-Batch-Id":       "B",
		"X-Rowlock-Batch-Callback": "on_success",

		"X-Rowlock-Failed-Task-Id": "D",
		"X-Rowlock-Failed-Kind":    "send",
		"X-Rowlock-Failed-Queue":   "mail",
		"X-Rowlock-Failed-Reason":  "failed",
		"X-Rowlock-Failed-Error":   strings.Repeat("x", 2043) + "%0Ano",
	} {
		if v := request.Header.Get(name); v != want {
			t.Errorf("%s is %q, want %q", name, v, want)
		}
	}
}

// TestRedirectIsNotFollowed checks that a redirect fails with its target in the error, because following it would lose the payload. It also
// checks the content type of a payload that is not JSON.
func TestRedirectIsNotFollowed(t *testing.T) {
	calls, contentType := 0, ""
	h := serve(t, webhook.Config{}, func(w http.ResponseWriter, r *http.Request) {
		calls++
		contentType = r.Header.Get("Content-Type")
		http.Redirect(w, r, "/elsewhere", http.StatusFound)
	})
	r := workertest.RunRaw(t, h, "job", []byte("no JSON"))
	if r.Kind != worker.Failed || calls != 1 || !strings.Contains(r.Err.Error(), `302 Found: the redirect to "/elsewhere" is not followed`) {
		t.Errorf("%v after %d calls: %v", r.Kind, calls, r.Err)
	}
	if contentType != "application/octet-stream" {
		t.Errorf("the payload was sent as %s", contentType)
	}
}

// TestRequestIsBounded checks that a request ends at its timeout or when its context is cancelled.
func TestRequestIsBounded(t *testing.T) {
	hang := func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}
	r := workertest.RunRaw(t, serve(t, webhook.Config{Timeout: 20 * time.Millisecond}, hang), "job", nil)
	if r.Kind != worker.Failed || !errors.Is(r.Err, context.DeadlineExceeded) || !strings.HasSuffix(r.Err.Error(), ": no response within 20ms") {
		t.Errorf("hung: %v %v", r.Kind, r.Err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(worker.ErrShutdown)
	r = workertest.RunRaw(t, serve(t, webhook.Config{}, hang), "job", nil, workertest.Context(ctx))
	if r.Kind != worker.Released {
		t.Errorf("shut down: %v %v", r.Kind, r.Err)
	}
}

func TestLargeResponseIsDropped(t *testing.T) {
	body := append(bytes.Repeat([]byte("row\n"), 1<<20), "the last row\n"...)
	for name, row := range map[string]struct {
		respond http.HandlerFunc
		end     string
		timeout time.Duration
	}{
		"plain": {func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) }, "the last row\n", 0},
		"gzip": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "gzip")
			zipped := gzip.NewWriter(w)
			_, _ = zipped.Write(body)
			_ = zipped.Close()
		}, "the last row\n", 0},
		"endless": {func(w http.ResponseWriter, r *http.Request) {
			_, _ = w.Write(body[:2<<20])
			<-r.Context().Done()
		}, "\n", 4 * time.Second},
	} {
		var output strings.Builder
		r := workertest.RunRaw(t, serve(t, webhook.Config{Timeout: row.timeout}, row.respond), "job", nil,
			workertest.Task(func(t *worker.RawTask) { t.SetOutput(&output) }))
		if r.Kind != worker.Completed || !largevalue.IsDropped(r.Outcome.Result) {
			t.Errorf("%s: %v with %d bytes, %v", name, r.Kind, len(r.Outcome.Result), r.Err)
		}
		if out := output.String(); !strings.Contains(out, "is dropped") || !strings.HasSuffix(out, row.end) {
			t.Errorf("%s: the output ends with %q", name, out[max(0, len(out)-50):])
		}
	}
}

func TestRefusalFailsOnlyTheAttemptWhilePaused(t *testing.T) {
	const failed, dead = worker.Failed, worker.FailedForGood
	status := 0
	h := serve(t, webhook.Config{PauseWorker: true}, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
	for i, row := range []struct {
		status int
		kind   worker.OutcomeKind
	}{
		{404, dead}, {401, dead}, {403, dead}, {404, dead},
		{404, failed}, {401, failed}, {403, failed}, // the fifth failure pauses the worker
		{400, dead}, {404, dead}, // the application has responded
	} {
		status = row.status
		if got := worker.Try(t.Context(), h, &worker.RawTask{ID: strconv.Itoa(i)}, nil); got.Kind != row.kind {
			t.Errorf("response %d, %d: got %v, want %v", i+1, row.status, got.Kind, row.kind)
		}
	}
}

// TestControlCharactersInKindAreEscaped covers the kinds of stored tasks.
func TestControlCharactersInKindAreEscaped(t *testing.T) {
	var kind string
	h := serve(t, webhook.Config{}, func(_ http.ResponseWriter, r *http.Request) { kind = r.Header.Get("X-Rowlock-Kind") })
	if r := workertest.RunRaw(t, h, "send\r\nX-Other: 1", nil); r.Kind != worker.Completed || kind != "send%0D%0AX-Other: 1" {
		t.Errorf("%v %v, kind %q", r.Kind, r.Err, kind)
	}
}

// TestInvalidConfigIsRefused checks the validation of the URL and the timeout.
func TestInvalidConfigIsRefused(t *testing.T) {
	for _, config := range []webhook.Config{
		{}, {URL: "example.com"}, {URL: "ftp://example.com"}, {URL: "http://"}, {URL: "http://x", Timeout: -1}, {URL: "%"},
	} {
		if _, err := webhook.Handler(config); err == nil {
			t.Errorf("%+v was accepted, want an error", config)
		}
	}
}

// TestCompressedResponse checks that a 2xx response completes the task, also if its body is not valid gzip data.
func TestCompressedResponse(t *testing.T) {
	var packed strings.Builder
	z := gzip.NewWriter(&packed)
	_, _ = io.WriteString(z, "paid")
	_ = z.Close()
	for body, want := range map[string]string{packed.String(): "paid", "Notice" + packed.String(): "Notice" + packed.String()} {
		h := serve(t, webhook.Config{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "gzip")
			_, _ = io.WriteString(w, body)
		})
		if r := workertest.RunRaw(t, h, "job", nil); r.Kind != worker.Completed || string(r.Outcome.Result) != want {
			t.Errorf("got %v with %q, want a completed task with %q", r.Kind, r.Outcome.Result, want)
		}
	}
}

func TestTaskTimeoutReplacesTheDefault(t *testing.T) {
	var deadline time.Time
	transport := &http.Transport{DisableKeepAlives: true, Proxy: func(r *http.Request) (*url.URL, error) {
		deadline, _ = r.Context().Deadline()
		return nil, nil
	}}
	h := serve(t, webhook.Config{Client: &http.Client{Transport: transport}}, func(http.ResponseWriter, *http.Request) {})
	earliest := time.Now().Add(time.Hour)
	r := workertest.RunRaw(t, h, "job", nil, workertest.Task(func(task *worker.RawTask) { task.Timeout = time.Hour }))
	if r.Kind != worker.Completed || !deadline.IsZero() && deadline.Before(earliest) {
		t.Errorf("got %v with the deadline %v, want no deadline before %v", r.Kind, deadline, earliest)
	}
}
