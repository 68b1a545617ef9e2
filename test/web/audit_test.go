package web

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// signedIn returns a browser in which a token is signed in.
func signedIn(t *testing.T, address, token string) *browser {
	t.Helper()
	b := open(t)
	b.do(t, chromedp.Navigate(address))
	b.see(t, "Sign in to Rowlock")
	b.fill(t, "Token", token+kb.Enter)
	b.see(t, "Overview")
	return b
}

// openSession opens a worker's session that sends no heartbeats, and returns its ID.
func openSession(t *testing.T, address, token, name, queue string, ttlSeconds int) string {
	t.Helper()
	worker := fmt.Sprintf(`{"worker_id": %q, "queues": [{"queue": %q}], "labels": {"zone": "zone-of-%[1]s"}}`, name, queue)
	return call(t, http.MethodPost, address+"v1/sessions", token, fmt.Sprintf(`{"ttl_seconds": %d, "worker": %s}`, ttlSeconds, worker), "session_id")
}

func TestAuditLogSaysWhatChanged(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "ada", "grants": [{"role": "admin"}]}`, "secret")
	team := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "mail", "grants": [{"role": "viewer"}]}`, "secret")
	call(t, http.MethodPut, address+"v1/tokens/mail/grants", token, `{"grants": [{"role": "operator", "queues": ["mail.*"]}]}`, "")
	for _, queues := range []string{"10", "20"} {
		call(t, http.MethodPut, address+"v1/quotas/mail.*", token, `{"limits": {"queues": `+queues+`}}`, "")
	}
	schedule := `{"spec": {"expression": "@yearly"}, "task": {"queue": "mail.out", "payload_json": "confidential"}}`
	call(t, http.MethodPut, address+"v1/schedules/digest", token, schedule, "")
	session := openSession(t, address, root, "mail-7", "mail.out", 600)
	call(t, http.MethodPost, address+"v1/workers/"+session+":drain", team, `{}`, "")
	call(t, http.MethodPost, address+"v1/tasks", token, `{"tasks": [{"queue": "ship"}, {"queue": "ship"}]}`, "")
	call(t, http.MethodPost, address+"v1/operations", token, `{"action": "delete", "selection": {"queue": "ship"}}`, "")

	b := signedIn(t, address, token)
	b.visit(t, "#/access")
	b.until(t, "the use of the page's token", `/^(now|\d s ago)$/.test(document.querySelector("tbody [data-is=Used]")?.innerText)`)
	b.visit(t, "#/access/audit")
	b.see(t, "grants.operator: unset → mail.*")
	b.see(t, "queues: 10 → 20")
	b.gone(t, ", changes:")
	b.see(t, "task.payload: set")
	b.gone(t, "confidential")
	b.until(t, "the operation's count", `document.querySelector('tr:has(a[href^="#/operations/"]) .n')?.textContent === "2"`)
	b.inspect(t, "audit-changes")
	b.click(t, "worker mail-7")
	b.see(t, "zone-of-mail-7")

	b.click(t, "Sign out")
	b.fill(t, "Token", team+kb.Enter)
	b.see(t, "Your access is limited")
	b.visit(t, "#/access/audit")
	b.see(t, "Access requires the admin role")
	b.gone(t, "grants.operator")
	b.quiet(t, "status of 401")
}

func TestViewerSearchesWorkersAndFindsLostOnes(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "support", "grants": [{"role": "viewer", "queues": ["mail.*"]}]}`, "secret")
	openSession(t, address, root, "frozen", "mail.out", 1)
	openSession(t, address, root, "foreign", "billing", 1)
	for i := range 130 {
		openSession(t, address, root, fmt.Sprint("w", i), "mail.out", 600)
	}
	call(t, http.MethodPost, address+"v1/workers/w5:evict", root, `{}`, "")

	b := signedIn(t, address, token)
	b.visit(t, "#/workers")
	b.see(t, "Showing 100 of 129 workers")
	b.see(t, "Lost workers (2)")
	b.see(t, "Evicted by an operator")
	b.gone(t, "foreign")
	b.gone(t, "w129")

	b.search(t, "Find a worker", "zone-of-w129")
	b.see(t, "zone=zone-of-w129")
	b.gone(t, "Lost workers")
	b.visit(t, "#/workers?q=w5")
	b.see(t, "Lost workers (1)")
	b.inspect(t, "workers-search")

	b.visit(t, "#/workers?q=frozen")
	b.see(t, "No connected workers match")
	b.click(t, "frozen")
	b.see(t, "Stopped sending heartbeats. It was last seen")
	b.inspect(t, "lost-worker")
	b.quiet(t, "status of 401")
}
