package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestWorkerOverHTTP checks that an HTTP worker receives and returns JSON, and is told why it lost a lease.
func TestWorkerOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.JSON("POST", "/v1/queues/q", `{"settings": {"max_attempts": 2, "backoff": {"delays_seconds": [600]}}}`)
		session := m.JSON("POST", "/v1/sessions", `{"worker": {"worker_id": "w", "queues": [{"queue": "q"}]}}`)["session_id"].(string)
		lease := func(task string) (id, token string, leased map[string]any) {
			t.Helper()
			m.JSON("POST", "/v1/tasks", `{"tasks": [{"queue": "q", `+task+`}]}`)
			leased = m.JSON("POST", "/v1/sessions/"+session+"/lease", `{"wait_seconds": 30}`)["tasks"].([]any)[0].(map[string]any)
			return leased["id"].(string), leased["token"].(string), leased
		}
		id, token, leased := lease(`"payload_json": {"to": "ann"}`)
		if leased["payload_json"].(map[string]any)["to"] != "ann" {
			t.Errorf("leased %v", leased)
		}
		if code, body := m.Call("POST", "/v1/tasks/"+id+":complete", fmt.Sprintf(`{"token": %q, "result": "AA==", "result_json": 1}`, token)); code != 400 || !strings.Contains(body, "result and result_json are mutually exclusive") {
			t.Errorf("two results: %d %s", code, body)
		}
		m.JSON("POST", "/v1/tasks/"+id+"/complete", fmt.Sprintf(`{"token": %q, "result_json": {"sent": true}}`, token))
		for _, path := range []string{"", "/wait", ":wait"} {
			if got := m.JSON("GET", "/v1/tasks/"+id+path, ""); got["result_json"].(map[string]any)["sent"] != true || got["payload_json"].(map[string]any)["to"] != "ann" {
				t.Errorf("%s: %v", path, got)
			}
		}

		lost := map[string]string{}
		var held []string
		for want, task := range map[string]string{"cancelled": `"kind": "c"`, "reset": `"kind": "r"`, "timeout": `"timeout_seconds": 0.2`, "unknown": `"kind": "u"`} {
			id, token, _ := lease(task)
			lost[token] = want
			held = append(held, fmt.Sprintf(`{"task_id": %q, "token": %q}`, id, token))
			switch want {
			case "cancelled":
				m.JSON("POST", "/v1/tasks/"+id+"/cancel", "{}")
			case "reset":
				m.JSON("POST", "/v1/tasks/"+id+":reset", "{}")
				m.JSON("POST", "/v1/tasks/"+id+":delete", "{}") // so that it is not leased again
			case "timeout":
				m.Until("the attempt is over", func() bool { return m.Get(id).GetState() == pb.Task_scheduled })
			default:
				m.JSON("POST", "/v1/tasks/"+id+":release", fmt.Sprintf(`{"token": %q}`, token))
				m.JSON("POST", "/v1/tasks/"+id+":delete", "{}")
			}
		}
		for range 2 { // the reasons are repeated, because a response may be lost
			revoked := m.JSON("POST", "/v1/sessions/"+session+":heartbeat", `{"held": [`+strings.Join(held, ",")+`]}`)["revoked"].([]any)
			for _, r := range revoked {
				r := r.(map[string]any)
				if want := lost[r["token"].(string)]; r["reason"] != want {
					t.Errorf("revoked for %s, want %s", r["reason"], want)
				}
			}
			if len(revoked) != len(lost) {
				t.Errorf("revoked %v", revoked)
			}
		}
		m.JSON("POST", "/v1/sessions/"+session+"/close", "{}")
	})
}

// TestAlternativePathsWork checks that paths that users commonly guess work, and that errors for misplaced fields show the correct form.
func TestAlternativePathsWork(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.JSON("POST", "/v1/queues", `{"name": "q", "settings": {"max_attempts": 7}}`)
		m.JSON("POST", "/v1/queues/q/pause", "")
		m.JSON("POST", "/v1/queues/q:pause", "{}")
		if q := m.JSON("GET", "/v1/queues/q", "")["queue"].(map[string]any); q["paused"] != true || q["settings"].(map[string]any)["max_attempts"] != 7.0 {
			t.Errorf("queue %v", q)
		}
		m.JSON("POST", "/v1/schedules", `{"name": "s", "spec": {"expression": "@yearly"}, "task": {"queue": "q"}}`)
		m.JSON("POST", "/v1/schedules/s", `{"spec": {"expression": "@daily"}, "task": {"queue": "q"}}`)
		m.JSON("POST", "/v1/schedules/s/trigger", "{}")
		m.JSON("POST", "/v1/schedules/s/delete", "{}")
		if list := m.JSON("GET", "/v1/schedules", "")["schedules"].([]any); len(list) != 0 {
			t.Errorf("schedules %v", list)
		}
		graph := m.JSON("POST", "/v1/workflows", `{"name": "g", "tasks": [{"ref": "a", "queue": "r"}]}`)
		m.JSON("POST", "/v1/workflows/"+graph["workflow_id"].(string)+"/cancel", "{}")
		ids := m.Enqueue(rpctest.Some(3, "q")...)
		m.JSON("GET", "/v1/tasks/"+ids[0]+"/explain", "")
		m.JSON("POST", "/v1/tasks/cancel", fmt.Sprintf(`{"ids": [%q]}`, ids[0]))
		m.JSON("POST", "/v1/tasks/"+ids[1]+"/delete", "{}")
		m.JSON("POST", "/v1/tasks/"+ids[0]+"/wait", `{"wait_seconds": 1}`)
		if n := len(m.JSON("GET", "/v1/tasks?queue=q", "")["tasks"].([]any)); n != 2 {
			t.Errorf("%d tasks are left, want the third and the schedule's", n)
		}
		for _, c := range [][3]string{
			{"/v1/tasks", `{"queue": "q"}`, `unknown field \"queue\": write {\"tasks\": [{\"queue\": …}]}`},
			{"/v1/sessions", `{"worker_id": "w"}`, `write {\"worker\": {\"worker_id\": …}}`},
			{"/v1/tasks/" + ids[2] + "/explode", `{}`, "no route for /v1/tasks/" + ids[2] + "/explode"},
		} {
			if code, body := m.Call("POST", c[0], c[1]); code < 400 || !strings.Contains(body, c[2]) {
				t.Errorf("%s %s: %d %s", c[0], c[1], code, body)
			}
		}
	})
}
