package rpctest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/alert"
)

// ResolveDelay is how long a condition must be false before its cause is resolved.
const ResolveDelay = 2 * time.Minute

// AwaitAlerts waits until the member has evaluated its alerts once more, and has sent their
// notifications.
func (m *Member) AwaitAlerts() {
	synctest.Sleep(alert.LookEvery - time.Since(m.Started)%alert.LookEvery + 100*time.Millisecond)
}

// Hook is a webhook server that records its notifications. It uses a real socket, on which the
// sender checks the address, so a test must start it outside its bubble. Fake time stands still
// during a request.
type Hook struct {
	*httptest.Server
	Broken atomic.Bool

	mu       sync.Mutex // guards received
	received []map[string]any
}

// NewHook starts a Hook that runs until the test ends.
func NewHook(t *testing.T) *Hook {
	t.Helper()
	h := &Hook{}
	h.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m map[string]any
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.received = append(h.received, m)
		if h.Broken.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(h.Close)
	return h
}

// Got returns the notifications received so far.
func (h *Hook) Got() []map[string]any {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.received
}

// Last returns the status of the newest notification, and the number of notifications.
func (h *Hook) Last() (string, int) {
	if len(h.Got()) == 0 {
		return "", 0
	}
	status, _ := h.Got()[len(h.Got())-1]["status"].(string)
	return status, len(h.Got())
}

// Texts removes and returns the texts of a hook's notifications.
func (h *Hook) Texts() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var texts []string
	for _, m := range h.received {
		texts = append(texts, fmt.Sprint(m["text"]))
	}
	h.received = nil
	return strings.Join(texts, "\n")
}

// Events removes and returns a hook's PagerDuty events, such as "trigger pager/schedule/nightly".
func (h *Hook) Events() (list []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.received {
		list = append(list, fmt.Sprint(e["event_action"], " ", strings.SplitN(fmt.Sprint(e["dedup_key"]), "/", 3)[2]))
	}
	h.received = nil
	return list
}
