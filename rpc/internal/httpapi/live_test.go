package httpapi_test

import (
	"bufio"
	"net/http"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
)

// follow opens a live stream, and returns a function that waits for a line containing the given text.
func follow(m *rpctest.Member, body string) (until func(text string) string) {
	m.T.Helper()
	resp := m.Request(http.MethodPost, "/v1/live", body)
	if got := resp.Header.Get("Content-Type"); resp.StatusCode != http.StatusOK || got != "text/event-stream" {
		m.T.Fatalf("%s, %s", resp.Status, got)
	}
	lines := bufio.NewScanner(resp.Body)
	return func(text string) string {
		m.T.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return lines.Text()
			}
		}
		m.T.Fatalf("the stream ended without %s: %v", text, lines.Err())
		return ""
	}
}

// TestLiveStreamSendsChanges checks that a live stream sends each response and later changes to it, on a follower and across a leader
// change.
func TestLiveStreamSendsChanges(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		m := group[1]
		id := m.Enqueue(rpctest.Some(1, "mail")...)[0]
		until := follow(m, `{"calls": [{"path": "queues/mail"}, {"path": "tasks/`+id+`"}, {"path": "tasks/0000000000000"},
		{"path": "operations:count", "body": {"action": "cancel", "selection": {"queue": "mail"}}}]}`)
		until(`{"call":2,"status":404,"answer":{"code":5,`)
		m.Enqueue(rpctest.Some(2, "mail")...)
		until(`{"call":3,"status":200,"answer":{"matched":"3"`)
		until = follow(m, `{"calls": [{"path": "queues/mail"}]}`)
		until(`"pending":"3"`)
		group[0].Stop()
		m.Until("another one leads", func() bool { return group[1].Node.Serving() || group[2].Node.Serving() })
		m.Enqueue(rpctest.Some(1, "mail")...)
		until(`"pending":"4"`)
	})
}

// TestInvalidLiveRequestsAreRejected checks that each error says what is allowed instead.
func TestInvalidLiveRequestsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for body, want := range map[string]string{
			`{}`:                                "must have 1 to 50",
			`{"calls": [{"path": ""}]}`:         "such as queues?limit=10",
			`{"calls": [{"path": "http://x"}]}`: "such as queues?limit=10",
			`{"calls": [{"path": "tasks/0000000000001:wait"}]}`: "follow the task instead",
			`{"calls": [{"path": "tasks", "body": {}}]}`:        "a body is required for operations:count",
			`{"calls": [{"path": "operations:count"}]}`:         "a body is required for operations:count",
			`{"calls": [{"url": "tasks"}]}`:                     "unknown field",
			`{"calls": [{"path": "tasks"}]} x`:                  "unexpected data",
			`{`:                                                 "invalid request body",
		} {
			if code, text := m.Call("POST", "/v1/live", body); code != http.StatusBadRequest || !strings.Contains(text, want) {
				t.Errorf("%s: %d %s", body, code, text)
			}
		}
		until := follow(m, `{"calls": [{"path": "live"}, {"path": "events"}]}`)
		until(`"status":404`)
		until(`"status":404`)
	})
}
