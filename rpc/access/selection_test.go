package access_test

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/permit"
)

func TestCauseAndSearchByIDsRespectGrants(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		enqueued := c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mail"}, {"queue":"billing"}]}`)
		own := enqueued.at("results", 0, "task_id")
		other := enqueued.at("results", 1, "task_id")
		session := c.do(c.root, "OpenSession", `{"worker":{"worker_id":"w", "queues":[{"queue":"mail"}]}}`).at("session_id")
		token := c.do(c.root, "Lease", `{"session_id":%q, "max_tasks":1}`, session).at("tasks", 0, "token")
		c.do(c.root, "Fail", `{"task_id":%q, "token":%q, "failure":{"message":"no card", "permanent":true}}`, own, token)
		where := `fingerprint == "` + c.do(c.root, "GetTask", `{"id":%q}`, own).at("task", "fingerprint") + `"`
		id := c.do(c.root, "StartOperation", `{"action":"retry", "selection":{"queue":"mail", "where":%q}}`, where).at("operation", "id")

		for role, want := range map[string]string{"viewer": permit.Redacted, "reader": "no card"} {
			caller := c.do(c.root, "CreateToken", `{"name":%q, "grants":[{"role":%[1]q, "queues":["mail"]}]}`, role).at("secret")
			got := c.do(caller, "GetOperation", `{"id":%q}`, id).at("operation", "cause")
			listed := c.do(caller, "ListOperations", `{}`).at("operations", 0, "cause")
			if got != want || listed != want {
				t.Errorf("%s: got the causes %q and %q, want %q", role, got, listed, want)
			}
			// The other team's task is newer, so it would come first.
			if found := c.do(caller, "SearchTasks", `{"ids":[%q, %q]}`, own, other).at("tasks", 0, "id"); found != own {
				t.Errorf("%s: found task %s, want only %s", role, found, own)
			}
		}
	})
}
