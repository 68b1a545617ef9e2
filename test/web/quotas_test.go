package web

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
)

// seeHealth waits for text in the overview's summary.
func (b *browser) seeHealth(t *testing.T, text string) {
	t.Helper()
	b.until(t, text, `document.querySelector(".health")?.innerText.replace(/\s+/g, " ").includes(`+quote(text)+`)`)
}

func TestQuotas(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	eventually.Within(t, waitTimeout, "the cluster supports quotas", func() bool { return s.client.RequireFeatureLevel(t.Context(), 6, "quotas") == nil })
	s.visit(t, "#/quotas")
	s.see(t, "No quotas")
	s.click(t, "New quota")
	s.fill(t, "Pattern", "billing.*")
	s.fill(t, "Memory", "64M")
	s.confirm(t, "Save")
	s.see(t, "Memory must be a size such as")
	s.fill(t, "Memory", "64 MiB")
	s.fill(t, "Payloads", "10 KiB")
	s.fill(t, "Queues", "10")
	s.accessible(t)
	s.picture(t, "quota-form")
	s.confirm(t, "Save")
	s.see(t, "0 B of 10 KiB")

	add := func(queue string, size int) error {
		_, err := s.client.Enqueue(t.Context(), client.Raw("k", make([]byte, size)), client.Queue(queue))
		return err
	}
	must(t, add("billing.invoices", 9<<10))
	s.see(t, "Nearly used")
	if add("billing.invoices", 2<<10) == nil { // the limit is not reached
		t.Fatal("got no error for a task that does not fit")
	}
	const limits = `{"rate": {"tasks": 1, "per_seconds": 3600}, "history_bytes": 1073741824}`
	call(t, http.MethodPut, s.url+"v1/quotas/mail", "", `{"limits": `+limits+`, "managed_by": "helm/prod/rowlock"}`, "")
	must(t, add("mail", 1))
	response, err := http.Post(s.url+"v1/tasks", "application/json", strings.NewReader(`{"tasks": [{"queue": "mail"}]}`))
	must(t, err)
	must(t, response.Body.Close())
	s.see(t, "New work is refused. Payloads: 9.0 KiB of 10 KiB.")
	s.see(t, "New tasks are held back to 1 per 1 h.")
	s.see(t, "Managed by helm/prod/rowlock")
	s.inspect(t, "quotas")

	s.visit(t, "#/")
	s.seeHealth(t, "Quotas 2 limiting work")
	s.seeHealth(t, "Quota billing.* Refusing work")
	s.see(t, "Throttled by quota")
	s.picture(t, "quota-overview")
	s.visit(t, "#/queues/billing.invoices")
	s.see(t, "Quota billing.*: New work is refused.")
	s.gone(t, "held back")
	s.uncut(t, "quota-queue")

	s.click(t, "Edit billing.*")
	s.cli(t, "quota", "set", "billing.*", "--max-queues=20") // the open form must not undo this
	s.fill(t, "Payloads", kb.Backspace)
	s.saveAgain(t, "Save", "20")
	s.gone(t, "Quota refuses work")
	quota, err := s.client.Quotas().Get(t.Context(), "billing.*")
	must(t, err)
	if want := (client.QuotaLimits{MemoryBytes: 64 << 20, Queues: 20}); quota.Limits != want {
		t.Errorf("got %+v, want %+v", quota.Limits, want)
	}

	s.visit(t, "#/quotas")
	s.click(t, "Delete mail")
	s.see(t, "which may undo this change")
	s.confirm(t, "Delete")
	s.gone(t, "Managed by")
	s.visit(t, "#/")
	s.seeHealth(t, "Quotas None limiting work")
	s.quiet(t, "status of 400") // an outdated etag
}

// TestQuotasOfTeam checks that a team sees only its own quotas and cannot change them, and that quotas that cannot be
// loaded are shown as unknown.
func TestQuotasOfTeam(t *testing.T) {
	t.Parallel()
	var g gate
	addr, root := serveSecured(t)
	address := g.before(t, addr)
	grant := `{"name": "a", "grants": [{"role": "operator", "queues": ["mail.*"]}]}`
	token := call(t, http.MethodPost, address+"v1/tokens", root, grant, "secret")
	for _, pattern := range []string{"mail.*", "billing.*"} {
		call(t, http.MethodPut, address+"v1/quotas/"+pattern, root, `{"limits": {"queues": 1}}`, "")
	}
	call(t, http.MethodPost, address+"v1/tasks", token, `{"tasks": [{"queue": "mail.out"}]}`, "")

	b := open(t)
	b.do(t, chromedp.Navigate(address))
	b.see(t, "Sign in to Rowlock")
	b.fill(t, "Token", token+kb.Enter)
	b.seeHealth(t, "New queues are refused. Queues: 1 of 1.")
	b.gone(t, "Quota refuses work") // the existing queue accepts tasks
	b.visit(t, "#/quotas")
	b.see(t, "1 of 1")
	b.gone(t, "billing")
	b.until(t, "no buttons", `!document.querySelector("main .button")`)

	g.refuse(func(r *http.Request) bool { return isStream(r) || strings.HasSuffix(r.URL.Path, "/v1/quotas") })
	b.visit(t, "#/")
	b.do(t, chromedp.Reload())
	b.seeHealth(t, "Quotas Unknown")
	b.visit(t, "#/queues/mail.out")
	b.see(t, "Quotas are unknown")
}
