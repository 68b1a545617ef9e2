package web

import (
	"testing"

	"github.com/chromedp/chromedp"
)

// TestOutages kills the members of a cluster behind nginx one by one. Every page must report each stage.
func TestOutages(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	must(t, c.Start(t.Context()))
	address := proxy(t, c.Members[0].HTTP)
	b := open(t)
	awaitHealthy(t, c)
	call(t, "POST", address+"v1/tasks", "", `{"tasks": [{"queue": "invoices"}]}`, "")
	b.do(t, chromedp.Navigate(address+"#/queues"))
	b.see(t, "invoices")
	b.until(t, "no banner", `!document.querySelector(".banner")`)

	must(t, c.Node(2).Kill())
	b.see(t, "Voter n3 is unreachable. 2 of 3 voters are available.")
	must(t, c.Node(1).Kill())
	b.until(t, "a red banner", `document.querySelector(".banner.bad")`)
	must(t, c.Node(0).Kill())
	b.see(t, "Cannot reach the server: a proxy returned status 502.")
	b.until(t, "the age of the data", `/The data is from .*\d\d:\d\d:\d\d.*, \d.* ago/.test(document.querySelector(".outage").innerText)`)
	b.see(t, "invoices")
	b.inspect(t, "outage")

	ask[chromedp.Void](t, b, `void (location.hash = "#/schedules")`)
	b.see(t, "status 502. This page has no data. Retrying.")
	b.visit(t, "#/cluster") // this page has data, because the dashboard has already loaded the member list
	b.see(t, "The data is from")
}
