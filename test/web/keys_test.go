package web

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

func TestKeysAreHeldAndLimitedFromTheQueuePage(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	eventually.Within(t, waitTimeout, "the cluster supports holds", func() bool { return s.client.RequireFeatureLevel(t.Context(), 9, "holds") == nil })
	for _, key := range []string{"<b>small</b>", "large", "large"} {
		s.cli(t, "enqueue", "sync", "--kind", "export", "--fair-key", key)
	}
	const keys = "queues/sync/keys"
	s.visit(t, "#/queues/sync")
	s.until(t, "the largest key first", `[...document.querySelectorAll(".keys tbody th")].map((e) => e.innerText).join() === "large,<b>small</b>"`)

	s.click(t, "Hold key large")
	s.fill(t, "Duration (minutes)", "90")
	s.fill(t, "Reason", "their API is down")
	s.accessible(t)
	s.confirm(t, "Hold")
	s.closed(t)
	s.see(t, "their API is down")
	s.see(t, "2 held")
	s.expectAPI(t, keys+"?only=held", "r.keys.map((k) => [k.key, Math.round((Date.parse(k.hold.until) - Date.parse(k.hold.set_at)) / 6e4)]).join()", "large,90")

	s.click(t, "Limits of large")
	s.fill(t, "Concurrency limit", "7")
	s.fill(t, "Rate limit (tasks)", "30")
	s.fill(t, "Rate period (seconds)", "60")
	s.see(t, "Up to 59 tasks can start in the first 1 min")
	s.picture(t, "keys-limit-form")
	s.fill(t, "Burst (tasks)", "1")
	s.gone(t, "Up to")
	s.confirm(t, "Save")
	s.closed(t)
	s.expectAPI(t, keys+"?only=limited", "r.keys.map((k) => [k.key, k.max_running, k.rate.tasks, k.rate.burst]).join()", "large,7,30,1")

	s.click(t, "Hold tasks")
	s.until(t, "the choice of a kind", `(() => {
		const choice = document.querySelector("dialog select");
		if (choice) choice.value = "kind";
		return choice?.dispatchEvent(new Event("input", { bubbles: true }));
	})()`)
	s.fill(t, "Kind", "export")
	s.confirm(t, "Hold")
	s.closed(t)
	s.see(t, "3 held")
	s.inspect(t, "keys")

	s.click(t, "Lift the hold on kind export")
	s.see(t, "2 held")
	s.click(t, "Lift the hold on key large")
	s.gone(t, "their API is down")
	s.expectAPI(t, keys, "r.holds.length + r.keys.filter((k) => k.hold).length", "0")

	s.click(t, "Settings")
	s.fill(t, "Rate limit (tasks)", "20")
	s.see(t, "Up to 39 tasks can start in the first 1 s")
	s.quiet(t)
}
