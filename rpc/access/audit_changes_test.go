package access_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// latestAudit returns the newest record that a token sees.
func (c *cluster) latestAudit(token string) *pb.AuditRecord {
	c.t.Helper()
	page := must[*pb.ListAuditResponse](c.t)(pb.NewAccessServiceClient(c.conn).ListAudit(c.as(token), &pb.ListAuditRequest{Limit: 1}))
	return page.GetRecords()[0]
}

func TestAuditSaysWhatChanged(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		id := c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mail", "delay_seconds":600}]}`).at("results", 0, "task_id")
		session := c.do(c.root, "OpenSession", `{"worker":{"worker_id":"mail-7", "queues":[{"queue":"mail"}]}}`).at("session_id")
		schedule := `{"name":"s", "spec":{"expression":%q}, "task":{"queue":"mail", "payload_json":%q, "labels":{"SECRET":%[2]q}}}`
		alert := `{"name":"a", "dead_letters":%d, "url":"https://hooks.example.com/%s"}`
		variable := regexp.MustCompile(`2000-[0-9T:-]+Z|token \w{10}`)

		for _, step := range []struct{ method, request, want string }{
			{"SetQuota", `{"pattern":"mail*", "limits":{"queues":10, "schedules":5}}`, "queues: unset → 10; schedules: unset → 5"},
			{"SetQuota", `{"pattern":"mail*", "limits":{"queues":20, "schedules":5}}`, "queues: 10 → 20"},
			{"DeleteQuota", `{"pattern":"mail*"}`, "queues: 20 → unset; schedules: 5 → unset"},

			{"SetQueue", `{"name":"idle", "settings":{"max_running":5, "rate":{"tasks":2, "per_seconds":0.5, "burst":2}}}`,
				"max_running: unset → 5; rate.burst: unset → 2; rate.per_seconds: unset → 0.5; rate.tasks: unset → 2"},
			{"SetQueue", `{"name":"idle", "settings":{"max_running":9, "max_attempts":3}, "fields":["max_attempts", "rate"]}`,
				"max_attempts: unset → 3; rate.burst: 2 → unset; rate.per_seconds: 0.5 → unset; rate.tasks: 2 → unset"},
			{"SetQueue", `{"name":"idle", "settings":{"max_running":5}}`, ""},
			{"DeleteQueue", `{"name":"idle"}`, "max_attempts: 3 → unset; max_running: 5 → unset"},
			{"PauseQueue", `{"name":"mail"}`, ""},

			{"SetKeyLimits", `{"name":"mail", "keys":[{"fair_key":"a b", "max_running":2}]}`, `"a b".max_running: unset → 2`},
			{"SetKeyLimits", `{"name":"mail", "keys":[{"fair_key":"a b", "max_running":3}]}`, `"a b".max_running: 2 → 3`},
			{"HoldTasks", `{"name":"mail", "target":{"kind":"k"}, "for_seconds":600}`, "hold: unset → until X"},
			{"HoldTasks", `{"name":"mail", "target":{"kind":"k"}, "for_seconds":60}`, ""},
			{"HoldTasks", `{"name":"mail", "target":{"kind":"k"}}`, "hold: until X → until lifted"},
			{"LiftHold", `{"name":"mail", "target":{"kind":"k"}}`, "hold: until lifted → unset"},

			{"PutSchedule", fmt.Sprintf(schedule, "0 0 29 2 *", "SECRET1"), `…spec.expression: unset → "0 0 29 2 *"`},
			{"PauseSchedule", `{"name":"s"}`, ""},
			{"PutSchedule", fmt.Sprintf(schedule, "0 1 29 2 *", "SECRET2"),
				`spec.expression: "0 0 29 2 *" → "0 1 29 2 *"; task.labels: changed; task.payload: changed`},
			{"DeleteSchedule", `{"name":"s"}`, "…task.payload: removed"},

			{"PutAlert", fmt.Sprintf(alert, 0, "SECRET1"), "…dead_letters: unset → 0"},
			{"PutAlert", fmt.Sprintf(alert, 5, "SECRET2"), "dead_letters: 0 → 5; url: changed"},
			{"DeleteAlert", `{"name":"a"}`, "…url: removed"},

			{"CreateToken", `{"name":"ci", "grants":[{"role":"viewer"}]}`, "grants.viewer: unset → *; X: unset → valid"},
			{"SetGrants", `{"name":"ci", "grants":[{"role":"operator", "queues":["a", "b.*"]}]}`,
				"grants.operator: unset → a, b.*; grants.viewer: * → unset"},
			{"RotateToken", `{"name":"ci"}`, "…X: valid → valid until X"},
			{"RevokeToken", `{"name":"ci"}`, "…grants.operator: a, b.* → unset"},

			{"EditTasks", `{"corrections":[{"id":"` + id + `", "priority":3, "payload_json":"SECRET"}]}`, "payload_json: set; priority: 3"},
			{"StartOperation", `{"action":"retry", "rate":7, "selection":{"queue":"mail", "kind":"k", "where":"payload == \"SECRET\""}}`,
				"…rate: 7; selection.kind: k; selection.where: set; tasks changed by"},
			{"DrainWorker", `{"worker":"` + session + `"}`, "session " + session + ": open → draining"},
			{"EvictWorker", `{"worker":"` + session + `"}`, "session " + session + ": draining → evicted"},
		} {
			secret := c.do(c.root, step.method, "%s", step.request).at("secret")
			record := c.latestAudit(c.root)
			got := variable.ReplaceAllString(strings.Join(record.GetChanges(), "; "), "X")
			part, isPart := strings.CutPrefix(step.want, "…")
			if got != step.want && (!isPart || !strings.Contains(got, part)) {
				t.Errorf("%s %s:\n got %s\nwant %s", step.method, step.request, got, step.want)
			}
			if text := record.String(); strings.Contains(text, "SECRET") || (secret != "" && strings.Contains(text, secret[len(secret)-20:])) {
				t.Errorf("%s: the record has a secret: %s", step.method, text)
			}
			if strings.HasSuffix(step.method, "Worker") && !strings.HasPrefix(record.GetTarget(), "worker mail-7,") {
				t.Errorf("%s has the target %q, want the worker's name", step.method, record.GetTarget())
			}
		}
	})
}

func TestAuditNamesTheOperationAndItsCount(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		c.do(c.root, "Enqueue", `{"tasks":[{"queue":"a"}, {"queue":"a"}, {"queue":"a"}, {"queue":"b"}, {"queue":"b"}]}`)
		for _, step := range []struct {
			queue string
			tasks int
		}{{"a", 3}, {"b", 2}, {"a", 0}} {
			id := c.do(c.root, "StartOperation", `{"action":"delete", "selection":{"queue":%q}}`, step.queue).at("operation", "id")
			time.Sleep(5 * time.Second) // fixed wait: in fake time
			want := fmt.Sprintf("tasks changed by operation %s: %d", id, step.tasks)
			record := c.latestAudit(c.root)
			if got := record.GetChanges(); slices.Index(got, want) != len(got)-1 || len(got) == 0 {
				t.Errorf("got the changes %q, want them to end with %q", got, want)
			}
			if record.GetOperationId() != id || record.ChangedTasks == nil || record.GetChangedTasks() != uint64(step.tasks) {
				t.Errorf("got %v, want operation %s and %d changed tasks", record, id, step.tasks)
			}
		}
	})
}

func TestAuditCountsOnlyTasks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		c.do(c.root, "Enqueue", `{"tasks":[{"queue":"a"}, {"queue":"a"}]}`)
		c.do(c.root, "PauseQueue", `{"name":"a"}`)
		if record := c.latestAudit(c.root); record.GetChanged() != 1 || record.ChangedTasks != nil {
			t.Errorf("got %v, want one change and no count of tasks", record)
		}
		c.do(c.root, "PurgeQueue", `{"name":"a"}`)
		if record := c.latestAudit(c.root); record.GetChangedTasks() != 2 {
			t.Errorf("got %v, want 2 changed tasks", record)
		}
	})
}

func TestFailedActionHasNoChanges(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		c.do(c.root, "SetQueue", `{"name":"mail", "settings":{"max_running":5}}`)
		c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mail"}]}`)
		if _, err := c.try(c.root, "DeleteQueue", `{"name":"mail"}`); err == nil {
			t.Fatal("a queue with a task was deleted")
		}
		if record := c.latestAudit(c.root); record.GetError() == "" || len(record.GetChanges()) > 0 {
			t.Errorf("got %v, want an error and no changes", record)
		}
	})
}

func TestAuditOfManyChangesIsBounded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		var keys []string
		for i := range 1000 {
			keys = append(keys, fmt.Sprintf(`{"fair_key":"customer-%d", "max_running":1}`, i))
		}
		mail := c.grant("mail", "operator:mail")
		c.do(mail, "SetKeyLimits", `{"name":"mail", "keys":[%s]}`, strings.Join(keys, ","))
		record := c.latestAudit(mail)
		changes := record.GetChanges()
		if want := fmt.Sprintf("and %d more", 1001-len(changes)); changes[len(changes)-1] != want || len(record.GetTarget()) > 5<<10 {
			t.Errorf("got %d bytes with the changes %q, want them to end with %q", len(record.GetTarget()), changes, want)
		}
	})
}
