package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

const saysItsAge = `[...document.querySelectorAll(".tag.warn")].some((tag) => tag.innerText.startsWith("Updated"))`

func TestPausedListsSayTheirAge(t *testing.T) {
	t.Parallel()
	s := newSite(t)

	t.Run("tasks", func(t *testing.T) {
		ids := s.enqueueFree(t, s.url, "", "mail", 150)
		s.visit(t, "#/tasks?q=free")
		s.until(t, "a live list", `document.querySelector("tbody a") && !`+saysItsAge)
		s.until(t, "a second page", `(scrollTo(0, document.body.scrollHeight), document.querySelector("[aria-rowindex='150']"))`)
		s.clickOn(t, "the last task", `document.querySelector("[aria-rowindex='150'] a")`)
		s.see(t, "Enqueue a copy")
		s.cli(t, "task", "cancel", ids[149])
		ask[chromedp.Void](t, s.browser, "history.back()")
		s.until(t, "the task's new state", `document.querySelector("[aria-rowindex='150'] .is-cancelled")`)
		s.until(t, "the list's age", saysItsAge)
		ask[chromedp.Void](t, s.browser, "void scrollTo(0, 0)")
		s.inspect(t, "paused-list")
		s.click(t, "Resume updates")
		s.until(t, "a live list", "!"+saysItsAge)
	})

	t.Run("audit log", func(t *testing.T) {
		for i := range 101 {
			call(t, http.MethodPost, fmt.Sprintf("%sv1/queues/q%d:pause", s.url, i), "", "{}", "")
		}
		s.fresh(t, "#/access/audit")
		s.click(t, "Load more")
		s.until(t, "the list's age", saysItsAge)
		s.cli(t, "queue", "pause", "latest")
		s.click(t, "Resume updates")
		s.see(t, "latest")
	})
	s.quiet(t)
}

func TestFiguresAreCurrent(t *testing.T) {
	t.Parallel()
	s := newSite(t)

	t.Run("alert", func(t *testing.T) {
		webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		defer webhook.Close()
		s.importDead(t, 100, 1, "HTTP 503")
		call(t, http.MethodPut, s.url+"v1/alerts/dead", "", `{"dead_letters": 0, "url": "`+webhook.URL+`"}`, "")
		s.visit(t, "#/alerts")
		s.see(t, "hooks: 1 dead letter")
		s.importDead(t, 200, 30, "HTTP 503")
		s.see(t, "hooks: 31 dead letters (fired")
		s.inspect(t, "alert-now")
		s.click(t, "Delete dead")
		s.see(t, "Close the open incident")
	})

	t.Run("failure rate", func(t *testing.T) {
		webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
		defer webhook.Close()
		work := func(command string) {
			call(t, http.MethodPost, s.url+"v1/tasks", "", `{"tasks": [`+strings.Repeat(`,{"queue": "rates"}`, 20)[1:]+`]}`, "")
			s.cli(t, "worker", "--queues", "rates", "--max-tasks", "20", "--exec", command)
		}
		call(t, http.MethodPut, s.url+"v1/alerts/rate", "", `{"queues": ["rates"], "failure_rate": 0.1, "url": "`+webhook.URL+`"}`, "")
		s.fresh(t, "#/alerts")
		work("exit 100")
		s.see(t, "rates: failure rate 100%")
		work("true")
		s.see(t, "rates: failure rate 50%")
		s.see(t, "Delivery failed: the connection was closed")
		s.inspect(t, "alert-rate")
	})

	t.Run("schedule preview", func(t *testing.T) {
		s.openForm(t, "#/schedules", "New schedule")
		s.fill(t, "Cron expression", "17 9 * * *")
		s.see(t, "09:17")
		s.fill(t, "Queue", "no spaces!")
		s.fill(t, "Cron expression", "43 5 * * *")
		s.see(t, "No preview until")
		s.gone(t, "09:17")
	})
	s.quiet(t, "status of 400")
}

func TestLinkWithARelativeRange(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.importDead(t, 100, 1, "two hours old")
	s.importDead(t, 7000, 1, "minutes old")

	for _, link := range []struct{ page, parameter string }{{"tasks", "from"}, {"dead-letters", "from"}, {"access/audit", "since"}} {
		t.Run(link.page, func(t *testing.T) {
			s.visit(t, "#/"+link.page+"?where=true&where=priority>0&"+link.parameter+"=1h")
			query := `new URLSearchParams(location.hash.split("?")[1])`
			s.until(t, "a timestamp in the URL", `/^\d{4}-.*Z$/.test(`+query+`.get(`+quote(link.parameter)+`))`)
			s.until(t, "the other parameters", query+`.getAll("where").length === 2`)
			s.until(t, "the user's choice", `document.querySelector("main select[aria-label^=Time]").value === "1h"`)

			sent := ask[string](t, s.browser, "location.hash")
			s.fresh(t, sent)
			s.until(t, "the same range", `location.hash === `+quote(sent)+` && document.querySelector("main select[aria-label^=Time]").value !== "1h"`)
			s.inspect(t, "link-"+path.Base(link.page))
		})
	}

	t.Run("a saved view stays relative", func(t *testing.T) {
		s.fresh(t, "#/tasks")
		s.rows(t, 2)
		s.choose(t, "Time range", "Last hour")
		s.rows(t, 1)
		s.click(t, "Save view")
		s.confirm(t, "Save")
		s.until(t, "the current view", `document.querySelector(".views [aria-current]")?.hash === "#/tasks?from=1h"`)
		ask[chromedp.Void](t, s.browser, "history.back()")
		s.rows(t, 2)
	})
	s.quiet(t)
}
