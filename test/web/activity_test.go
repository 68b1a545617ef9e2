package web

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
)

// slowRun is long enough to stand out from quick tasks on a loaded machine.
const slowRun = 3 * time.Second

// runKinds starts a worker for the queue invoices. The label "mode" makes a task slow or failing.
func runKinds(t *testing.T, c *client.Client) {
	t.Helper()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"invoices": 1}, Concurrency: 64, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		switch task.Labels["mode"] {
		case "slow":
			<-time.After(slowRun)
		case "fail":
			return errors.New("the ledger is locked")
		}
		return nil
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.Run(t.Context()) // it ends with the test
	}()
	t.Cleanup(func() { <-done })
}

// runToEnd runs n tasks of a kind and returns their IDs.
func runToEnd(t *testing.T, c *client.Client, kind, mode string, n int) (ids []string) {
	t.Helper()
	for range n {
		added, err := c.Enqueue(t.Context(), client.Raw(kind, nil), client.Queue("invoices"), client.Label("mode", mode), client.MaxAttempts(1))
		must(t, err)
		ids = append(ids, added.ID)
	}
	for _, id := range ids {
		_, err := c.Wait(t.Context(), id)
		must(t, err)
	}
	return ids
}

// untilNextStep returns the time until the charts' next 10-second step begins.
func untilNextStep() time.Duration {
	return time.Until(time.Now().Truncate(10 * time.Second).Add(10 * time.Second))
}

// taskListQuery waits for the task list and returns the parameters of its URL.
func taskListQuery(t *testing.T, b *browser) url.Values {
	t.Helper()
	b.until(t, "the task list", `location.hash.startsWith("#/tasks?")`)
	query, err := url.ParseQuery(strings.TrimPrefix(ask[string](t, b, "location.hash"), "#/tasks?"))
	must(t, err)
	return query
}

// linkToAny is an expression that finds a link to one of the tasks.
func linkToAny(ids []string) string {
	return `document.querySelector('a[href*="` + strings.Join(ids, `"], a[href*="`) + `"]')`
}

func TestActivity(t *testing.T) {
	s := newSite(t)
	s.see(t, "No tasks yet")
	s.until(t, "the first commands on the first screen, without charts",
		`!document.querySelector(".chart") && document.querySelector("main .empty").getBoundingClientRect().bottom < innerHeight`)

	runKinds(t, s.client)
	// The quick tasks must end in one step. Otherwise the variation between their steps can hide the slowdown.
	if left := untilNextStep(); left < slowRun {
		<-time.After(left)
	}
	runToEnd(t, s.client, "invoice.render", "quick", 8)
	runToEnd(t, s.client, "invoice.book", "quick", 8)
	failed := runToEnd(t, s.client, "invoice.post", "fail", 3)
	// The slow tasks must end in a later 10-second step than the quick ones.
	<-time.After(untilNextStep() - slowRun + 500*time.Millisecond)
	slow := runToEnd(t, s.client, "invoice.render", "slow", 6)
	runToEnd(t, s.client, "invoice.book", "quick", 1)
	s.do(t, chromedp.Reload())
	s.ready(t)

	t.Run("which kind got slow", func(t *testing.T) {
		ask[chromedp.Void](t, s.browser, `window.interactions = 0;
			for (const type of ["mousedown", "keydown", "wheel"]) addEventListener(type, () => interactions++, true)`)
		s.until(t, "only invoice.render marked as slower, on the first screen", `(() => {
			const marked = [...document.querySelectorAll(".notable li")].filter((e) => e.innerText.includes("slower since"));
			return marked.length === 1 && marked[0].innerText.includes("invoice.render") && marked[0].getBoundingClientRect().bottom < innerHeight;
		})()`)
		s.clickOn(t, "the mark", `document.querySelector(".notable .slower a")`)
		if query := taskListQuery(t, s.browser); query.Get("kind") != "invoice.render" || query.Get("sort") != "-duration" {
			t.Errorf("the mark opens %v", query)
		}
		s.until(t, "a slow task", linkToAny(slow))
		if n := ask[int](t, s.browser, "interactions"); n < 1 || n > 4 {
			t.Errorf("it took %d interactions, want 1 to 4", n)
		}
	})

	t.Run("a peak opens its tasks", func(t *testing.T) {
		s.visit(t, "#/")
		s.until(t, "what fails on the first screen", `document.querySelector(".causes li")?.getBoundingClientRect().bottom < innerHeight`)
		s.inspect(t, "activity-overview")
		s.until(t, "the total in the legend", `/Total:\s+Failed attempts 3\s/.test(document.querySelector(".charts").innerText)`)
		s.click(t, "Tasks at the peak of Run time")
		s.see(t, "This list omits attempts that failed")
		s.visit(t, "#/")
		s.click(t, "Tasks at the peak of Failures")
		peak := taskListQuery(t, s.browser)
		from, err := time.Parse(time.RFC3339, peak.Get("from"))
		must(t, err)
		to, err := time.Parse(time.RFC3339, peak.Get("to"))
		must(t, err)
		if peak.Get("on") != "failed" || to.Sub(from) != 10*time.Second {
			t.Errorf("the peak opens %v", peak)
		}
		s.until(t, "a failed task", linkToAny(failed))

		// The tasks must still be listed for the chart's peak after they fail again. The new failures fall in a later 10-second step than
		// the peak, because the slow tasks have already ended in a later step.
		place := ask[string](t, s.browser, "location.hash")
		s.cli(t, "dlq", "retry", "--queue", "invoices", "--yes")
		for _, id := range failed {
			eventually.Within(t, waitTimeout, "a second failure", func() bool {
				info, err := s.client.Get(t.Context(), id)
				return err == nil && len(info.Errors) == 2
			})
		}
		s.visit(t, place)
		s.do(t, chromedp.Reload())
		s.until(t, "a task that failed again", linkToAny(failed))

		s.visit(t, "#/")
		const plot = `[...document.querySelectorAll(".chart")].find((c) => c.innerText.startsWith("Failures"))?.querySelector(".u-over")`
		s.until(t, "the plot of failures", `!!`+plot)
		// Click along the plot from right to left. A click that misses a peak does nothing, so the first click that navigates has hit one.
		at := ask[[]float64](t, s.browser, `(async () => {
			const plot = `+plot+`;
			plot.scrollIntoView({block: "center", behavior: "instant"});
			const r = plot.getBoundingClientRect();
			return [r.right, r.width, r.y + r.height / 2];
		})()`)
		for x := at[0] - 1; x > at[0]-at[1] && ask[bool](t, s.browser, `location.hash === "#/"`); x -= 8 {
			s.do(t, chromedp.MouseClickXY(x, at[2]))
		}
		if query := taskListQuery(t, s.browser); query.Get("on") != "failed" || query.Get("to") == "" {
			t.Errorf("a click on the chart opens %v", query)
		}
	})

	t.Run("kinds", func(t *testing.T) {
		s.visit(t, "#/")
		s.click(t, "What failed last night")
		s.until(t, "the range", `location.hash === "#/kinds?span=night"`)
		s.click(t, "7 d")
		s.see(t, "Last 7 d")
		s.until(t, "the failures of a week", `document.querySelector(".groups .failing")?.innerText === "6"`)
		s.click(t, "1 h")
		s.see(t, "slower since")
		s.inspect(t, "activity-kinds")
		s.click(t, "invoice.render")
		s.see(t, "By queue")
		s.click(t, "invoices")
		s.see(t, "By kind")
		s.until(t, "charts with values", `[...document.querySelectorAll(".chart")].filter((c) => c.querySelector("figcaption a")).length >= 3`)
		s.inspect(t, "activity-queue")
	})
	s.quiet(t)
}
