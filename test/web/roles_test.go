package web

import (
	"net/http"
	"testing"
)

func TestPagesFitTheRole(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	create := func(name, grants string) string {
		return call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "`+name+`", "grants": `+grants+`}`, "secret")
	}

	t.Run("a worker's grant does not lift a limit", func(t *testing.T) {
		b := signedIn(t, address, create("ops", `[{"role": "operator", "queues": ["billing.*"]}, {"role": "worker"}]`))
		b.see(t, "Your access is limited to these queues: billing.*")
	})

	t.Run("the audit log of one user", func(t *testing.T) {
		for _, name := range []string{"ada", "adam"} {
			call(t, http.MethodPost, address+"v1/queues/of-"+name+"-only:pause", create(name, `[{"role": "operator"}]`), "{}", "")
		}
		b := signedIn(t, address, root)
		b.visit(t, "#/access/audit")
		b.see(t, "of-adam-only")
		b.clickOn(t, "ada", `document.querySelector('[title="Show only ada"]')`)
		b.until(t, "only ada", `document.querySelector("tbody")?.innerText.match(/of-\w+/g).join() === "of-ada"`)
	})

	t.Run("the audit log says that a name is in use", func(t *testing.T) {
		create("taken", `[{"role": "viewer"}]`)
		b := signedIn(t, address, root)
		b.openForm(t, "#/access", "New token")
		b.fill(t, "Name", "taken")
		b.refusedAt(t, "Name", `"taken" is already in use`)
		b.visit(t, "#/access/audit")
		b.see(t, "a token named taken already exists")
	})

	t.Run("a viewer sees the failures of a filtered retry", func(t *testing.T) {
		b := signedIn(t, address, create("eve", `[{"role": "viewer"}]`))
		call(t, http.MethodPost, address+"v1/tasks", root, `{"tasks": [{"queue": "mail"}, {"queue": "mail"}]}`, "")
		failNext(t, b, root)
		failNext(t, b, root)
		call(t, http.MethodPost, address+"v1/operations", root, `{"action": "retry", "selection": {"where": "priority == 5"}, "canary": {}}`, "")
		id := failNext(t, b, root)
		b.visit(t, "#/operations")
		b.click(t, "Retry")
		b.until(t, "the task that failed again", `document.querySelector(".few")?.innerText.includes(`+quote(id)+`)`)
		b.click(t, "Show the tasks")
		b.until(t, "both tasks", `document.querySelector("table.tasks")?.ariaRowCount === "2"`)
	})

	t.Run("a repair offers only the dependents that the user may run", func(t *testing.T) {
		b := signedIn(t, address, create("bea", `[{"role": "reader"}, {"role": "operator", "queues": ["mail"]}]`))
		call(t, http.MethodPost, address+"v1/workflows", root, `{"tasks": [
			{"ref": "send", "queue": "mail"},
			{"ref": "remind", "queue": "mail", "dependencies": [{"ref": "send"}]},
			{"ref": "bill", "queue": "billing", "dependencies": [{"ref": "send"}]}]}`, "")
		id := failNext(t, b, root)
		b.visit(t, "#/tasks/"+id)
		b.click(t, "Retry")
		b.see(t, "Then run 1 dependent step")
		b.confirm(t, "Run again")
		b.closed(t)
		b.visit(t, "#/tasks?queue=mail&state=blocked")
		b.until(t, "the dependent", `document.querySelector("table.tasks")?.ariaRowCount === "1"`)

		call(t, http.MethodPost, address+"v1/tasks:cancel", root, `{"ids": ["`+id+`"]}`, "")
		b.visit(t, "#/tasks/"+id)
		b.until(t, "each request before its effect", `/Retried by bea.*Cancellation requested.*Cancelled/s.test(document.querySelector(".timeline").innerText)`)
	})
}
