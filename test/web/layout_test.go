package web

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// layoutFaults lists what reaches beyond the window or its container, and the buttons that are too narrow to press. It ignores what
// scrolls by design, or is cut with an ellipsis.
const layoutFaults = `(() => {
	const name = (e) => e.localName + "." + e.className + " " + e.textContent.slice(0, 30);
	const shown = [...document.querySelectorAll(document.querySelector("dialog") ? "dialog, dialog *" : "html, main *")]
		.filter((e) => e.checkVisibility() && !e.closest(".hidden, svg"));
	const hides = (e) => e.matches("html, dialog, .scroll, .panel") && e.scrollWidth > e.clientWidth + 1;
	const spills = (e) => e.matches("td, th, .button") && getComputedStyle(e).textOverflow !== "ellipsis" && e.scrollWidth > e.clientWidth + 1;
	const squeezed = (e) => e.matches(".button") && e.offsetWidth < 24;
	const beyond = (box) => [...box.querySelectorAll("*")].findLast((e) => e.getBoundingClientRect().right > box.getBoundingClientRect().right + 1);
	return shown.filter((e) => hides(e) || spills(e) || squeezed(e)).map((e) => name(beyond(e) ?? e) + " in " + e.localName);
})()`

// TestLongNamesFit visits the pages with names of the maximum length, and with failures, which add buttons and counts to the rows.
func TestLongNamesFit(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	ctx := t.Context()
	long := strings.Repeat("invoices", 16)
	queue, once := client.Queue(long), client.MaxAttempts(1)
	fail := func(context.Context, *worker.RawTask) error { return fmt.Errorf("no %s", long) }
	startWorker(t, s.client, worker.Config{Queues: map[string]int{long: 1}, Name: long}, handlers{long: fail})

	graph := client.NewGraph(long)
	batch, err := s.client.Batches().Create(ctx, client.NewBatch{Name: long})
	must(t, err)
	for i := range 100 {
		graph.Add(fmt.Sprint("waiting", i), args("other"), queue)
	}
	for i := range 5 {
		graph.Add(fmt.Sprint(i), args(long), queue, once)
		_, err = s.client.Enqueue(ctx, args(long), queue, once, client.InBatch(batch.ID))
		must(t, err)
	}
	flow, err := s.client.Workflows().Enqueue(ctx, graph)
	must(t, err)
	_, err = s.client.Schedules().Put(ctx, long, nightly(0), args(long), client.TaskOptions(queue, once))
	must(t, err)
	dead, err := s.client.Schedules().Trigger(ctx, long)
	must(t, err)
	_, err = s.client.Wait(ctx, dead)
	must(t, err)
	waiting, err := s.client.Enqueue(ctx, args("other"), queue, client.FairKey(long), client.Label("customer", long))
	must(t, err)
	s.cli(t, "queue", "pause", long)
	s.cli(t, "quota", "set", long, "--max-queues", "5")
	s.cli(t, "task", "delete", "--queue", long, "--kind", "none", "--yes")

	check := func(place string) {
		for _, l := range []look{phone, laptop} {
			s.as(t, l)
			s.picture(t, fmt.Sprintf("long-%.16s-%s", strings.NewReplacer("/", "-", "?", "-").Replace(place), l.name))
			ask[float64](t, s.browser, "new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))")
			if faults := ask[[]string](t, s.browser, layoutFaults); len(faults) > 0 {
				t.Errorf("%.30s on a %s: %q", place, l.name, faults)
			}
		}
	}
	for _, place := range []string{
		"", "tasks", "tasks?queue=" + long, "tasks/" + dead, "tasks/" + waiting.ID, "dead-letters", "dead-letters?queue=" + long,
		"queues", "queues/" + long, "kinds", "schedules", "workflows", "workflows/" + flow.WorkflowID,
		"batches", "batches/" + batch.ID, "workers", "workers/" + long, "quotas", "access/audit", "operations",
	} {
		s.visit(t, "#/"+place)
		s.see(t, "invoices")
		check(place)
	}
	s.click(t, "Delete")
	s.see(t, "Scanned")
	check("operation")
	s.visit(t, "#/schedules/"+long)
	s.until(t, "the failed run's button", `document.querySelector("table .button")`)
	check("history")
	s.visit(t, "#/dead-letters?queue="+long)
	s.click(t, "Retry all")
	s.see(t, "such as")
	check("dialog")
}
