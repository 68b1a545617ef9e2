package web

import (
	"fmt"
	"net/http"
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
