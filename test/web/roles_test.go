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
}
