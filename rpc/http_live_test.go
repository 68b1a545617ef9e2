package rpc

import (
	"bufio"
	"net/http"
	"strings"
	"testing"
)

// follow opens a live stream, and returns a function that waits for a line containing the given text.
func (m *member) follow(body string) (until func(text string) string) {
	m.t.Helper()
	resp := m.request(http.MethodPost, "/v1/live", body)
	if got := resp.Header.Get("Content-Type"); resp.StatusCode != http.StatusOK || got != "text/event-stream" {
		m.t.Fatalf("%s, %s", resp.Status, got)
	}
	lines := bufio.NewScanner(resp.Body)
	return func(text string) string {
		m.t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return lines.Text()
			}
		}
		m.t.Fatalf("the stream ended without %s: %v", text, lines.Err())
		return ""
	}
}

// TestLiveStreamSendsChanges checks that a live stream sends each response and later changes to it, on a follower and across a leader
// change.
func TestLiveStreamSendsChanges(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group := startGroup(t, 3)
		m := group[1]
		id := m.enqueue(some(1, "mail")...)[0]
		until := m.follow(`{"calls": [{"path": "queues/mail"}, {"path": "tasks/` + id + `"}, {"path": "tasks/0000000000000"},
		{"path": "operations:count", "body": {"action": "cancel", "selection": {"queue": "mail"}}}]}`)
		until(`{"call":2,"status":404,"answer":{"code":5,`)
		m.enqueue(some(2, "mail")...)
		until(`{"call":3,"status":200,"answer":{"matched":"3"`)
		until = m.follow(`{"calls": [{"path": "queues/mail"}]}`)
		until(`"pending":"3"`)
		group[0].stop()
		m.until("another one leads", func() bool { return group[1].node.Serving() || group[2].node.Serving() })
		m.enqueue(some(1, "mail")...)
		until(`"pending":"4"`)
	})
}

// TestInvalidLiveRequestsAreRejected checks that each error says what is allowed instead.
func TestInvalidLiveRequestsAreRejected(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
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
			if code, text := m.call("POST", "/v1/live", body); code != http.StatusBadRequest || !strings.Contains(text, want) {
				t.Errorf("%s: %d %s", body, code, text)
			}
		}
		until := m.follow(`{"calls": [{"path": "live"}, {"path": "events"}]}`)
		until(`"status":404`)
		until(`"status":404`)
	})
}
