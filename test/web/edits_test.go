package web

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
)

const conflictText = "has changed since you opened the dialog"

// saveAgain submits a form whose resource has changed. It expects the refusal and the given marks, and then submits the form again.
func (b *browser) saveAgain(t *testing.T, button string, marks ...string) {
	t.Helper()
	b.confirm(t, button)
	b.see(t, conflictText)
	for _, mark := range marks {
		b.see(t, "Changed elsewhere to: "+mark)
	}
	b.confirm(t, button)
	b.closed(t)
}

// retype selects a word in the field with the given label, and types another in its place.
func (b *browser) retype(t *testing.T, label, word, text string) {
	t.Helper()
	b.until(t, word+" in the field "+label, `(() => {
		const field = [...document.querySelectorAll("label.field")].find((l) => l.firstElementChild.textContent === `+quote(label)+`)?.control;
		const at = field?.value.indexOf(`+quote(word)+`);
		if (!(at >= 0)) return false;
		field.focus();
		field.setSelectionRange(at, at + `+quote(word)+`.length);
		return true;
	})()`)
	b.press(t, text)
}

// openTask enqueues a task into a queue that no worker serves, and shows its page.
func (s *site) openTask(t *testing.T, queue, payload string) string {
	t.Helper()
	receipt, err := s.client.Enqueue(t.Context(), client.Raw("send", []byte(payload)), client.Queue(queue))
	must(t, err)
	s.visit(t, "#/tasks/"+receipt.ID)
	s.see(t, receipt.ID)
	return receipt.ID
}

func (s *site) expectPayload(t *testing.T, id, want string) {
	t.Helper()
	info, err := s.client.Get(t.Context(), id)
	must(t, err)
	if got := string(info.Payload); got != want {
		t.Errorf("the payload has %d bytes, want %d:\n got %.300q\nwant %.300q", len(got), len(want), got, want)
	}
}

func TestPayloadEditsKeepTheRest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	fixed := strings.NewReplacer("BAD", "OK").Replace

	t.Run("line breaks in a field", func(t *testing.T) {
		letter := `{"id":9007199254740993, "note":"` + strings.Repeat("long ", 100) + `","body":"Dear Zo\u00eb,\r\n\nyour code is BAD.\n"}`
		id := s.openTask(t, "letters", letter)
		s.cli(t, "worker", "--queues", "letters", "--max-tasks", "1", "--exec", "echo wrong code >&2; exit 100")
		s.visit(t, "#/dead-letters")
		s.clickInCause(t, "wrong code", "Edit and retry")
		s.retype(t, "body", "BAD", "OK")
		s.see(t, "your code is OK.")
		s.inspect(t, "edit-line-breaks")
		s.confirm(t, "Edit and retry 1 task")
		s.closed(t)
		s.expectPayload(t, id, fixed(letter))
	})

	t.Run("types", func(t *testing.T) {
		id := s.openTask(t, "orders", `{"price":12.0,"zip":1067,"paid":true}`)
		s.click(t, "Edit")
		for _, field := range [][3]string{{"price", "12,50", "12.50"}, {"zip", "01067", `"01067"`}, {"paid", "False", "false"}} {
			s.fill(t, field[0], field[1])
			s.see(t, "This is not a JSON value")
			s.until(t, "no way to save", `document.querySelector("dialog [type=submit]").disabled`)
			if field[0] == "paid" {
				s.inspect(t, "edit-types")
			}
			s.fill(t, field[0], field[2])
			s.gone(t, "This is not a JSON value")
		}
		s.see(t, "This changes the type from number to string")
		s.see(t, `{"price":12.50,"zip":"01067","paid":false}`)
		s.press(t, kb.Enter)
		s.closed(t)
		s.expectPayload(t, id, `{"price":12.50,"zip":"01067","paid":false}`)
	})

	for name, payload := range map[string]string{
		"line ends":    "\ufeffto,code\r\nann,BAD\r\n\nbob,1\r\n",
		"compact JSON": `{"code":"BAD","rows":` + strings.Repeat("[", 40) + strings.Repeat("1.10,", 13_000) + "0" + strings.Repeat("]", 40) + "}",
	} {
		t.Run(name, func(t *testing.T) { // with indentation, the JSON exceeds the limit of a payload
			id := s.openTask(t, "files", payload)
			s.click(t, "Edit and run")
			s.retype(t, "Payload", "BAD", "OK")
			s.confirm(t, "Run again")
			s.closed(t)
			s.expectPayload(t, id, fixed(payload))
		})
	}

	t.Run("schedule", func(t *testing.T) {
		const spaced = `{"code": "BAD", "id": 9007199254740993}`
		s.cli(t, "schedule", "put", "report", "books", "--cron", "0 9 * * *", "--payload", spaced)
		s.visit(t, "#/schedules/report")
		s.click(t, "Edit")
		s.retype(t, "Payload", "BAD", "OK")
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "schedules/report", "atob(r.schedule.task.payload)", fixed(spaced))
	})
	s.quiet(t)
}

// TestFormsKeepOthersChanges changes each kind of resource while its form is open.
func TestFormsKeepOthersChanges(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	refused := func(t *testing.T, button, reason string) {
		t.Helper()
		t.Cleanup(func() { s.press(t, kb.Escape) })
		s.confirm(t, button)
		s.see(t, reason)
	}
	send := func(t *testing.T, method, path, body string) {
		t.Helper()
		call(t, method, s.url+"v1/"+path, "", body, "")
	}

	t.Run("a key's burst and rate", func(t *testing.T) {
		send(t, http.MethodPost, "queues/shops:limit", `{"keys": [{"fair_key": "acme", "rate": {"tasks": 100, "per_seconds": 60}}]}`)
		s.visit(t, "#/queues/shops")
		s.click(t, "Limits of acme")
		s.fill(t, "Burst (tasks)", "5")
		send(t, http.MethodPost, "queues/shops:limit", `{"keys": [{"fair_key": "acme", "rate": {"tasks": 10, "per_seconds": 60}}]}`)
		s.saveAgain(t, "Save", "10")
		s.expectAPI(t, "queues/shops/keys", "r.keys.map((k) => [k.rate.tasks, k.rate.per_seconds, k.rate.burst])", "10,60,5")
	})

	t.Run("a rate and its period", func(t *testing.T) {
		s.cli(t, "queue", "set", "mail", "--rate", "100/m")
		s.visit(t, "#/queues/mail")
		s.click(t, "Settings")
		s.fill(t, "Rate limit (tasks)", "50")
		s.cli(t, "queue", "set", "mail", "--rate", "2/s")
		refused(t, "Save", conflictText)
		s.see(t, "Changed elsewhere to: 2")
		s.see(t, "Changed elsewhere to: 1")
		s.inspect(t, "edit-conflict")
		s.expectAPI(t, "queues/mail", "[r.queue.settings.rate.tasks, r.queue.settings.rate.per_seconds]", "2,1")
	})

	t.Run("deleted queue", func(t *testing.T) {
		s.cli(t, "queue", "set", "old", "--max-attempts", "3")
		s.visit(t, "#/queues/old")
		s.click(t, "Settings")
		s.fill(t, "Concurrency limit", "7")
		send(t, http.MethodDelete, "queues/old", "")
		refused(t, "Save", "This queue has been deleted")
		s.expectAPI(t, "queues", `r.queues.some((q) => q.name === "old")`, "false")
	})

	t.Run("deleted quota", func(t *testing.T) {
		s.cli(t, "quota", "set", "billing.*", "--max-queues=20")
		s.visit(t, "#/quotas")
		s.click(t, "Edit billing.*")
		s.fill(t, "Schedules", "7")
		send(t, http.MethodDelete, "quotas/billing.*", "")
		refused(t, "Save", "This quota has been deleted")
		s.inspect(t, "edit-quota")
		s.expectAPI(t, "quotas", "r.quotas.length", "0")
	})

	t.Run("a quota's rate and burst", func(t *testing.T) {
		send(t, http.MethodPut, "quotas/shop.*", `{"limits": {"rate": {"tasks": 100, "burst": 5}}}`)
		s.visit(t, "#/quotas")
		s.click(t, "Edit shop.*")
		s.fill(t, "Rate limit (tasks)", "50")
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "quotas/shop.*", "[r.quota.limits.rate.tasks, r.quota.limits.rate.burst]", "50,5")
	})

	const nightly = `{"spec": {"expression": "0 9 * * *"}, "task": {"queue": "books"}`
	t.Run("catch-up", func(t *testing.T) {
		send(t, http.MethodPut, "schedules/nightly", nightly+"}")
		s.visit(t, "#/schedules/nightly")
		s.click(t, "Edit")
		s.fill(t, "Kind", "close")
		send(t, http.MethodPut, "schedules/nightly", nightly+`, "misfire": {"policy": "catch_up", "catch_up_ticks": 4}}`)
		s.saveAgain(t, "Save", "Catch up", "4")
		s.expectAPI(t, "schedules/nightly", "[r.schedule.task.kind, r.schedule.misfire.catch_up_ticks]", "close,4")
	})

	t.Run("a time and its zone", func(t *testing.T) {
		s.cli(t, "schedule", "put", "digest", "books", "--cron", "0 9 * * *", "--zone", "UTC")
		s.visit(t, "#/schedules/digest")
		s.click(t, "Edit")
		s.retype(t, "Cron expression", "9", "8")
		s.cli(t, "schedule", "put", "digest", "books", "--cron", "0 9 * * *", "--zone", "Asia/Tokyo")
		s.saveAgain(t, "Save", "Asia/Tokyo")
		s.expectAPI(t, "schedules/digest", "[r.schedule.spec.expression, r.schedule.spec.time_zone]", "0 8 * * *,Asia/Tokyo")
	})

	t.Run("another field of a payload", func(t *testing.T) {
		id := s.openTask(t, "letters", `{"to":"ann","cc":"joe"}`)
		s.click(t, "Edit")
		s.retype(t, "to", "ann", "bob")
		theirs := base64.StdEncoding.EncodeToString([]byte(`{"cc":"eve", "to":"ann"}`))
		send(t, http.MethodPost, "tasks:edit", `{"corrections": [{"id": "`+id+`", "payload": "`+theirs+`"}]}`)
		s.confirm(t, "Edit 1 task")
		s.closed(t)
		s.expectPayload(t, id, `{"cc":"eve", "to":"bob"}`)
	})

	for _, editor := range []struct{ open, field, save, refusal string }{
		{"Edit", "to", "Edit 1 task", "No task was changed. 1 task was skipped"},
		{"Edit and run", "Payload", "Run again", conflictText},
	} {
		t.Run(editor.open, func(t *testing.T) {
			id := s.openTask(t, "letters", `{"to":"ann"}`)
			s.click(t, editor.open)
			s.retype(t, editor.field, "ann", "bob")
			theirs := base64.StdEncoding.EncodeToString([]byte(`{"to":"eve"}`))
			send(t, http.MethodPost, "tasks:edit", `{"corrections": [{"id": "`+id+`", "payload": "`+theirs+`"}]}`)
			refused(t, editor.save, editor.refusal)
			s.expectPayload(t, id, `{"to":"eve"}`)
		})
	}
	s.quiet(t, "status of 404", "status of 400") // deleted resources, outdated etags and previews of a partly typed schedule
}
