package web

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestEnterSearchesForAnyOtherText(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	texts := []string{"0012345678905", "YWJj==ZGVm", "Smith && Sons"}
	ids := map[string]string{}
	for _, text := range texts {
		ids[text] = strings.TrimSpace(s.cli(t, "enqueue", "shop", "--raw", "--payload", text))
	}
	palette := func(t *testing.T, text string) {
		t.Helper()
		s.press(t, "k", chromedp.KeyModifiers(chromedp.ModifierCtrl))
		s.until(t, "the palette", `document.activeElement.role === "combobox" && document.querySelector("dialog[open]")`)
		s.press(t, text+kb.Enter)
	}
	for name, enter := range map[string]func(*testing.T, string){"search box": s.searchTasks, "palette": palette} {
		t.Run(name, func(t *testing.T) {
			for _, text := range append(texts, `id == "`+ids[texts[0]]+`"`) {
				s.fresh(t, "#/tasks")
				enter(t, text)
				s.rows(t, 1)
			}
			enter(t, ids[texts[1]])
			s.see(t, "Enqueue a copy")
		})
	}
	s.quiet(t, "status of 400", "status of 404")
}
