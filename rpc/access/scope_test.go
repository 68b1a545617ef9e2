package access_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
)

// TestListsOmitForeignItems pages through every list, one item at a time, past the other team's items.
func TestListsOmitForeignItems(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		billing := c.grant("billing", "operator:*.billing", "worker:*.billing")
		for _, prefix := range []string{"a.", "b."} {
			c.plant(c.root, prefix+metadataMarker, metadataMarker, contentMarker)
			c.plant(billing, prefix+"billing", "own", "own")
		}
		var many []string
		for i := range 250 {
			many = append(many, fmt.Sprintf(`{"queue":"a.z%s%d"}`, metadataMarker, i))
		}
		c.do(c.root, "Enqueue", `{"tasks":[%s]}`, strings.Join(many, ","))
		for _, x := range []struct {
			method, field, more string
			want                int
		}{
			{"ListQueues", "queues", "", 2}, {"ListSchedules", "schedules", "", 6}, {"ListBatches", "batches", "", 4},
			{"ListWorkflows", "workflows", "", 2}, {"ListOperations", "operations", "", 2}, {"ListTasks", "tasks", "", 12},
			{"ListTasks", "tasks", `,"newest_first":true`, 12}, {"ListTasks", "tasks", `,"where":"payload.p != ''"`, 12},
			{"ListTasks", "tasks", `,"states":["running"]`, 2}, {"ListTasks", "tasks", `,"states":["completed"]`, 2},
			{"ListTasks", "tasks", `,"states":["completed"], "newest_first":true`, 2},
			{"SearchTasks", "tasks", `,"states":["running","completed"]`, 4},
			{"ListTasks", "tasks", `,"states":["completed"], "where":"attempt > 0"`, 2},
		} {
			got := 0
			for cursor, more := "", true; more; more = cursor != "" {
				page := c.do(billing, x.method, `{"limit":1, "cursor":%q %s}`, cursor, x.more)
				cursor = page.at("next_cursor")
				if reveals(string(page), metadataMarker) || page.at(x.field) == "" && cursor != "" {
					t.Fatalf("%s %s: %s", x.method, x.more, page)
				}
				if page.at(x.field) != "" {
					got++
				}
			}
			if got != x.want {
				t.Errorf("%s %s: %d items, want %d", x.method, x.more, got, x.want)
			}
		}
		for name, got := range map[string]string{
			"dead letters": c.do(billing, "ListDeadLetterGroups", `{}`).at("tasks_total"),
			"pending":      c.do(billing, "CountOperation", `{"action":"delete", "selection":{"states":["pending"]}}`).at("visited"),
			"completed":    c.do(billing, "CountOperation", `{"action":"delete", "selection":{"states":["completed"]}}`).at("matched"),
			"workers":      fmt.Sprint(strings.Count(string(c.do(billing, "ListWorkers", `{}`)), "session_id")),
		} {
			if got != "2" {
				t.Errorf("%s: %s, want 2", name, got)
			}
		}
	})
}

func TestWorkersByLabelStayWithinTheCallersQueues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		for _, queue := range []string{"billing.in", "mail.out"} {
			c.do(c.root, "OpenSession", `{"worker":{"worker_id":%q, "queues":[{"queue":%[1]q}], "labels":{"zone":"eu"}}}`, queue)
		}
		billing := c.grant("billing", "viewer:billing.*")
		for prefix, want := range map[string]int{"eu": 1, "us": 0} {
			list := string(c.do(billing, "ListWorkers", `{"label_value_prefix":%q}`, prefix))
			if strings.Count(list, "session_id") != want || strings.Contains(list, "mail.out") {
				t.Errorf("prefix %q: got %s, want %d sessions of billing.in", prefix, list, want)
			}
		}
	})
}

// TestListWithManyKinds covers the search path that is used beyond 10,000 combinations of queue and kind.
func TestListWithManyKinds(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		for _, queue := range []string{"mail.a", "mail.b"} {
			many := make([]string, 5100)
			for i := range many {
				many[i] = fmt.Sprintf(`{"queue":%q, "kind":"k%d"}`, queue, i)
			}
			c.do(c.root, "Enqueue", `{"tasks":[%s, {"queue":"billing.in"}]}`, strings.Join(many, ","))
		}
		out := string(c.do(c.grant("billing", "reader:billing.*"), "ListTasks", `{}`))
		if strings.Contains(out, "mail.") || strings.Count(out, "billing.in") != 2 {
			t.Errorf("want the two tasks of billing.in: %.500s", out)
		}
	})
}

func TestViewerCannotSeeContents(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		mail := c.plant(c.root, "mail.out", metadataMarker, contentMarker)
		c.plant(c.root, "billing.in", "own", "readable")
		reader := c.grant("reader", "reader:mail.*")
		viewers := []string{c.grant("all", "viewer:*"), c.grant("mixed", "viewer:mail.*", "reader:billing.*")}
		requests := []string{
			`ListTasks {}`, `ListTasks {"states":["completed"]}`, `ListDeadLetterGroups {}`, `ListOperations {}`,
			`CountOperation {"action":"retry"}`, `GetWorker {"worker":"mail.out"}`, `SearchTasks {"text":"mail.out"}`,
		}
		for _, id := range mail["task"] {
			requests = append(requests, `GetTask {"id":"`+id+`"}`, `WaitTask {"wait_seconds":0.001, "id":"`+id+`"}`)
		}
		requests = append(requests, `PollTasks {"waits":[{"id":"`+strings.Join(mail["task"], `"}, {"id":"`)+`"}]}`)
		for _, name := range mail["schedule"] {
			requests = append(requests, `GetSchedule {"name":"`+name+`"}`)
		}
		for _, request := range requests {
			method, body, _ := strings.Cut(request, " ")
			if out := c.do(reader, method, "%s", body); !reveals(string(out), contentMarker) || strings.Contains(string(out), "redacted") {
				t.Errorf("%s as a reader: %s", request, out)
			}
			for _, viewer := range viewers {
				out := string(c.do(viewer, method, "%s", body))
				if reveals(out, contentMarker) || !reveals(out, metadataMarker) || !strings.Contains(out, "redacted") {
					t.Errorf("%s as a viewer: %s", request, out)
				}
			}
		}
		for _, viewer := range viewers {
			c.expect(codes.PermissionDenied, viewer, "GetOutput", `{"id":%q}`, mail["task"][0])
			for where, want := range map[string]codes.Code{
				"payload.p > 'M'": codes.PermissionDenied, "has(payload.p)": codes.PermissionDenied, ".error > 'M'": codes.PermissionDenied,
				"[error].exists(e, e > 'M')": codes.PermissionDenied, "payload_bytes > 1 && kind != 'error'": codes.OK,
				"priority * 1.5 > 1 && error > 'M'": codes.PermissionDenied, "['M'].exists(error, .error > error)": codes.PermissionDenied,
				"[1].exists(payload, .payload.p > 'M')": codes.PermissionDenied,
			} {
				c.expect(want, viewer, "ListTasks", `{"where":%q}`, where)
				c.expect(want, viewer, "ListDeadLetterGroups", `{"queue":"mail.out", "where":%q}`, where)
				c.expect(want, viewer, "CountOperation", `{"action":"delete", "selection":{"where":%q}}`, where)
			}
		}
		if out := c.do(viewers[1], "ListTasks", `{"queue":"billing.in", "where":"error != ''"}`); !strings.Contains(string(out), "readable") {
			t.Errorf("a viewer grant took away from a reader grant: %s", out)
		}
		for _, token := range append(viewers, reader) { // a search matches only the contents that the caller may read
			where := fmt.Sprintf("search(%q)", contentMarker)
			for name, found := range map[string]bool{
				"search": c.do(token, "SearchTasks", `{"text":%q}`, contentMarker).at("tasks", 0, "id") != "",
				"list":   c.do(token, "ListTasks", `{"where":%q}`, "[1].all(x, "+where+")").at("tasks", 0, "id") != "",
				"count":  c.do(token, "CountOperation", `{"action":"delete", "selection":{"where":%q}}`, where).at("examples", 0, "id") != "",
			} {
				if found != (token == reader) {
					t.Errorf("%s: found: %t, as a reader: %t", name, found, token == reader)
				}
			}
		}
		if c.do(viewers[1], "SearchTasks", `{"text":"readable"}`).at("tasks", 0, "queue") != "billing.in" {
			t.Error("a viewer grant hid the contents of another queue from a search")
		}
		redacted := c.do(viewers[0], "GetSchedule", `{"name":"mail.out"}`)
		c.expect(codes.InvalidArgument, c.root, "PutSchedule", `{"name":"mail.out", %s`, redacted[1:])
	})
}

func TestWorkerSeesItsBacklog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		c.plant(c.root, "mail.out", metadataMarker, contentMarker)
		out := c.do(c.grant("own", "worker:mail.*"), "GetWorker", `{"worker":"mail.out"}`)
		if out.at("has_backlog") != "true" || out.at("worker", "running") != "1" || out.at("tasks") != "" {
			t.Errorf("want the backlog and no tasks: %s", out)
		}
		c.expect(codes.PermissionDenied, c.grant("other", "worker:billing.*"), "GetWorker", `{"worker":"mail.out"}`)
	})
}

// A worker with --until-empty asks for its backlog by its session's ID.
func TestLimitedTokenFindsItsWorkerBySessionID(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		own := c.grant("own", "operator:mail.*", "worker:mail.*")
		other := c.grant("other", "operator:billing.*", "worker:billing.*")
		session := c.do(own, "OpenSession", `{"worker":{"worker_id":"w", "queues":[{"queue":"mail.out"}]}}`).at("session_id")

		for _, method := range []string{"GetWorker", "DrainWorker", "EvictWorker"} {
			c.expect(codes.PermissionDenied, other, method, `{"worker":"%s"}`, session)
			c.expect(codes.OK, own, method, `{"worker":"%s"}`, session)
		}
	})
}

func TestPollTasksAnswersOnlyForTheCallersQueues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		enqueue := func(queue string) string {
			return c.do(c.root, "Enqueue", `{"tasks":[{"queue":%q}]}`, queue).at("results", 0, "task_id")
		}
		pending, ended, own := enqueue("mail"), enqueue("mail"), enqueue("billing")
		c.do(c.root, "CancelTasks", `{"ids":[%q]}`, ended)
		out := c.do(c.grant("billing", "reader:billing"), "PollTasks", `{"waits":[{"id":%q}, {"id":%q}, {"id":%q}]}`, pending, ended, own)
		if out.at("statuses", 2, "state") != "pending" || strings.Count(string(out), "pending") != 1 || strings.Contains(string(out), "cancelled") {
			t.Errorf("got %s, want only the state of the last task", out)
		}
	})
}

func TestViewerCannotSeeCheckpointsOrStepErrors(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		id := c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mail"}]}`).at("results", 0, "task_id")
		session := c.do(c.root, "OpenSession", `{"worker":{"worker_id":"w", "queues":[{"queue":"mail"}]}}`).at("session_id")
		token := c.do(c.root, "Lease", `{"session_id":%s, "wait_seconds":30}`, session).at("tasks", 0, "token")
		c.do(c.root, "WriteJournal", `{"writes":[{%s, "kind":"checkpoint", "name":"status", "value_json":%q},
			{%[1]s, "kind":"sleep", "name":"s (retry)", "seconds":60}, {%[1]s, "kind":"step", "name":"s", "error":%[2]q, "attempt":1}]}`,
			fmt.Sprintf(`"task_id":%q, "token":%s`, id, token), contentMarker)
		reader, viewer := c.grant("reader", "reader:mail"), c.grant("viewer", "viewer:mail")
		for method, body := range map[string]string{
			"WaitTask": `{"id":"` + id + `", "checkpoint":"status"}`, "ExplainTask": `{"id":"` + id + `"}`, "ListWorkers": `{}`,
			"PollTasks": `{"waits":[{"id":"` + id + `", "checkpoint":"status"}]}`,
		} {
			if out := string(c.do(reader, method, "%s", body)); !reveals(out, contentMarker) {
				t.Errorf("%s as a reader: %s", method, out)
			}
			if out := string(c.do(viewer, method, "%s", body)); reveals(out, contentMarker) {
				t.Errorf("%s as a viewer: %s", method, out)
			}
		}
	})
}

func TestViewerCannotSeeWhyAWorkerPostponedATask(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		id := c.do(c.root, "Enqueue", `{"tasks":[{"queue":"mail"}]}`).at("results", 0, "task_id")
		session := c.do(c.root, "OpenSession", `{"worker":{"worker_id":"w", "queues":[{"queue":"mail"}]}}`).at("session_id")
		token := c.do(c.root, "Lease", `{"session_id":%s, "wait_seconds":30}`, session).at("tasks", 0, "token")
		c.do(c.root, "Snooze", `{"task_id":%q, "token":%s, "delay_seconds":60, "unreached":%q}`, id, token, contentMarker)
		for role, want := range map[string]bool{"reader": true, "viewer": false} {
			out := string(c.do(c.grant(role, role+":mail"), "ExplainTask", `{"id":%q}`, id))
			if got := reveals(out, contentMarker); got != want {
				t.Errorf("a %s sees the reason: got %t, want %t: %s", role, got, want, out)
			}
		}
	})
}
