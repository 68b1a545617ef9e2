package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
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
		s.see(t, "Now 31 dead letters")
		s.inspect(t, "alert-now")
		s.click(t, "Delete dead")
		s.see(t, "Close the open incident")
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

	t.Run("workers", func(t *testing.T) {
		openSession(t, s.url, "", "w1", "mail", 300)
		s.fresh(t, "#/workers")
		s.see(t, "The earliest count began")
	})
	s.quiet(t, "status of 400")
}
