package web

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestEmbeddedDashboard uses the dashboard of the example application, under a prefix and behind the application's password.
func TestEmbeddedDashboard(t *testing.T) {
	t.Parallel()
	program, err := build(t.TempDir(), "./examples/go/embedded")
	must(t, err)
	port, err := process.Reserve(1)
	must(t, err)
	defer port.Release()
	addr := port.Addrs[0]
	app, err := process.Start(program, process.Options{Dir: t.TempDir(), Env: []string{"LISTEN=" + addr, "ADMIN_PASSWORD=secret"}})
	must(t, err)
	t.Cleanup(func() { must(t, app.Kill()) })
	eventually.Within(t, waitTimeout, "the application takes a signup", func() bool {
		response, err := http.PostForm("http://"+addr+"/signup", url.Values{"email": {"ada@example.com"}})
		return err == nil && response.Body.Close() == nil
	})
	b := open(t)
	b.do(t, chromedp.Navigate("http://admin:secret@"+addr+"/jobs/healthz"), chromedp.Navigate("http://"+addr+"/jobs"))
	b.ready(t)
	b.visit(t, "#/queues/default")
	b.click(t, "Pause")
	b.confirm(t, "Pause")
	b.see(t, "Resume")
}
