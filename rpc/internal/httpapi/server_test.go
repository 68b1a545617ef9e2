package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	_ "net/http/pprof"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/internal/httpapi"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestTaskLifecycleOverHTTP takes a task through its lifecycle over HTTP, as a shell script with curl would.
func TestTaskLifecycleOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		out := m.JSON("POST", "/v1/tasks", `{"tasks": [{"queue": "mail", "kind": "send", "payload_json": {"to": ["a", "b"], "n": 1}}, {"queue": "mail"}], "request_id": "r1"}`)
		results := out["results"].([]any)
		id, other := results[0].(map[string]any)["task_id"].(string), results[1].(map[string]any)["task_id"].(string)

		got := m.JSON("GET", "/v1/tasks/"+id, "")["task"].(map[string]any)
		if got["state"] != "pending" || got["priority"] != 5.0 || got["retry_count"] != 0.0 || got["payload"] != "eyJ0byI6IFsiYSIsICJiIl0sICJuIjogMX0=" {
			t.Errorf("task %v", got)
		}
		if got := m.JSON("GET", "/v1/tasks?queue=mail&states=pending&limit=1", ""); len(got["tasks"].([]any)) != 1 || got["next_cursor"] == "" {
			t.Errorf("list %v", got)
		}
		if got := m.JSON("GET", "/v1/tasks/"+id+":explain", "")["summary"].(string); !strings.Contains(got, "no worker") {
			t.Errorf("explained: %s", got)
		}
		session := m.JSON("POST", "/v1/sessions", `{"worker": {"worker_id": "curl", "queues": [{"queue": "mail"}]}}`)["session_id"].(string)
		leased := m.JSON("POST", "/v1/sessions/"+session+":lease", `{"max_tasks": 2, "wait_seconds": 1}`)["tasks"].([]any)
		first, second := leased[0].(map[string]any), leased[1].(map[string]any)
		if first["id"] != id || second["id"] != other {
			t.Fatalf("leased %v", leased)
		}
		m.JSON("POST", "/v1/sessions/"+session+":heartbeat", fmt.Sprintf(`{"held": [{"task_id": %q, "token": %q}]}`, id, first["token"]))
		m.JSON("POST", "/v1/tasks/"+id+":complete", fmt.Sprintf(`{"token": %q, "result": "b2s="}`, first["token"]))
		failed := m.JSON("POST", "/v1/tasks/"+other+":fail", fmt.Sprintf(`{"token": %s, "failure": {"message": "no", "permanent": true}}`, second["token"]))
		if failed["state"] != "dead_letter" {
			t.Errorf("failed: %v", failed)
		}
		if got := m.JSON("POST", "/v1/tasks/"+other+":retry", `{}`); len(got["results"].([]any)) != 1 {
			t.Errorf("retried: %v", got)
		}
		m.JSON("POST", "/v1/tasks/"+other+":cancel", "{}")
		m.JSON("DELETE", "/v1/tasks/"+other, "")
		if code, _ := m.Call("GET", "/v1/tasks/"+other, ""); code != http.StatusNotFound {
			t.Errorf("a deleted task: %d", code)
		}
		m.JSON("DELETE", "/v1/sessions/"+session, "")
		m.JSON("PUT", "/v1/queues/mail", `{"settings": {"max_attempts": 7}}`)
		m.JSON("POST", "/v1/queues/mail:pause", "{}")
		queue := m.JSON("GET", "/v1/queues/mail", "")["queue"].(map[string]any)
		if queue["paused"] != true || queue["settings"].(map[string]any)["max_attempts"] != 7.0 || queue["completed_total"] != "1" {
			t.Errorf("queue %v", queue)
		}
		if got := m.JSON("GET", "/v1/queues", ""); len(got["queues"].([]any)) != 1 {
			t.Errorf("queues %v", got)
		}
		if got := m.JSON("GET", "/v1/status", ""); got["role"] != "leader" {
			t.Errorf("status %v", got)
		}
		if got := m.JSON("GET", "/v1/workers", ""); len(got["workers"].([]any)) != 0 {
			t.Errorf("workers %v", got)
		}
		if got := m.JSON("POST", "/v1/producers", `{"name": "x"}`); got["producer_id"] != fmt.Sprint(m.Producer()-1) {
			t.Errorf("producer %v", got)
		}
	})
}

// Every invalid request gets one clear JSON error.
func TestGatewayErrors(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "u"})[0]
		big := fmt.Sprintf(`{"tasks": [{"queue": "q", "payload": "%s"}]}`, strings.Repeat("A", httpapi.MaxBody))
		for name, c := range map[string]struct {
			method, path, body string
			code               int
			status, message    string
		}{
			"unknown field":        {"POST", "/v1/tasks", `{"tasks": [{"queu": "q"}]}`, 400, "INVALID_ARGUMENT", `unknown field "queu"`},
			"wrong type":           {"POST", "/v1/tasks", `{"tasks": [{"queue": 5}]}`, 400, "INVALID_ARGUMENT", `tasks[0].queue 5: quote the string: "5"`},
			"not JSON":             {"POST", "/v1/tasks", "\x00\xff", 400, "INVALID_ARGUMENT", "invalid request body"},
			"half JSON":            {"POST", "/v1/tasks", `{"tasks": [`, 400, "INVALID_ARGUMENT", "invalid request body"},
			"bad base64":           {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "payload": "*"}]}`, 400, "INVALID_ARGUMENT", `tasks[0].payload "*": want bytes in base64`},
			"validated":            {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "delay_seconds": -1}]}`, 400, "INVALID_ARGUMENT", "delay_seconds must not be negative"},
			"large body":           {"POST", "/v1/tasks", big, 413, "INVALID_ARGUMENT", "too large"},
			"field without unit":   {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "delay": "5m"}]}`, 400, "INVALID_ARGUMENT", `unknown field "delay": use delay_seconds`},
			"payload of JSON":      {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "payload": {"a": 1}}]}`, 400, "INVALID_ARGUMENT", `JSON goes into payload_json`},
			"unknown query":        {"GET", "/v1/tasks?colour=red", "", 400, "INVALID_ARGUMENT", `unknown field "colour"`},
			"bad query":            {"GET", "/v1/tasks?limit=x", "", 400, "INVALID_ARGUMENT", "limit"},
			"bad state":            {"GET", "/v1/tasks?states=asleep", "", 400, "INVALID_ARGUMENT", `states "asleep": want scheduled, blocked, pending, `},
			"a second value":       {"POST", "/v1/tasks", `{"tasks": [{"queue": "q"}]} {"tasks": []}`, 400, "INVALID_ARGUMENT", "unexpected data after the JSON value"},
			"a name twice":         {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "queue": "r"}]}`, 400, "INVALID_ARGUMENT", "tasks[0]: queue is given twice"},
			"half a character":     {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "kind": "\ud83d"}]}`, 400, "INVALID_ARGUMENT", `tasks[0].kind "\ud83d": the string has an unpaired surrogate`},
			"another encoding":     {"POST", "/v1/tasks", "{\"tasks\": [{\"queue\": \"q\", \"kind\": \"J\xfcrgen\"}]}", 400, "INVALID_ARGUMENT", "not UTF-8: the byte 0xFC"},
			"typographic quotes":   {"POST", "/v1/tasks", `{“tasks”: []}`, 400, "INVALID_ARGUMENT", "typographic quote"},
			"nested too deeply":    {"POST", "/v1/tasks", `{"tasks": ` + strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001) + `}`, 400, "INVALID_ARGUMENT", "nested too deeply"},
			"a path in Latin-1":    {"GET", "/v1/queues/J%fcrgen", "", 400, "INVALID_ARGUMENT", "name isn't valid UTF-8"},
			"a time without zone":  {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "run_at": "2030-01-31 08:00"}]}`, 400, "INVALID_ARGUMENT", "no time zone: write a time such as 2030-01-31T08:00:00Z"},
			"no such task":         {"GET", "/v1/tasks/0000000000ZZZ", "", 404, "NOT_FOUND", "no task 0000000000ZZZ"},
			"bad ID":               {"GET", "/v1/tasks/x", "", 400, "INVALID_ARGUMENT", "not a task ID"},
			"no such path":         {"GET", "/v1/nothing", "", 404, "NOT_FOUND", "/openapi.json"},
			"no such page":         {"GET", "/nothing", "", 404, "NOT_FOUND", "/openapi.json"},
			"wrong method":         {"PATCH", "/v1/tasks", "", 405, "UNIMPLEMENTED", "PATCH"},
			"stale token":          {"POST", "/v1/tasks/" + id + ":complete", `{"token": 77}`, 400, "FAILED_PRECONDITION", "no longer held"},
			"bad session":          {"POST", "/v1/sessions/x:lease", `{}`, 400, "INVALID_ARGUMENT", "session_id in the path is not a number"},
			"the stream by HTTP":   {"POST", "/rowlock.v1.WorkerService/Work", `{}`, 404, "NOT_FOUND", ""},
			"payload and its twin": {"POST", "/v1/tasks", `{"tasks": [{"queue": "q", "payload": "AA==", "payload_json": 1}]}`, 400, "INVALID_ARGUMENT", "mutually exclusive"},
		} {
			code, body := m.Call(c.method, c.path, c.body)
			var e httpapi.ErrorBody
			dec := json.NewDecoder(strings.NewReader(body))
			dec.DisallowUnknownFields()
			if err := dec.Decode(&e); err != nil {
				t.Errorf("%s: %d %q: %v", name, code, body, err)
				continue
			}
			if code != c.code || e.Status != c.status || e.Reason == "" || !strings.Contains(e.Message, c.message) || strings.ContainsAny(e.Message, "\n\u00a0") {
				t.Errorf("%s: %d %+v", name, code, e)
			}
		}
		// A large body without a Content-Length is also rejected.
		req, err := http.NewRequestWithContext(m.Ctx(), "POST", "http://"+m.Server.HTTPAddr()+"/v1/tasks", io.MultiReader(strings.NewReader(big)))
		m.Check(err)
		resp, err := m.HTTP.Do(req)
		if err == nil {
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusRequestEntityTooLarge {
				t.Errorf("a large body in chunks: %d", resp.StatusCode)
			}
		}
	})
}

func TestProbesAndMetrics(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithAPI(func(c *rpc.Config) { c.Pprof = true }))
		m.Enqueue(rpctest.Some(3, "q")...)
		m.Call("GET", "/v1/tasks/0000000000ZZZ", "")
		for path, want := range map[string]string{
			"/healthz": "ok", "/readyz": "ready", "/openapi.json": `"swagger": "2.0"`, "/debug/pprof/": "goroutine",
		} {
			if code, body := m.Call("GET", path, ""); code != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("%s: %d %s", path, code, body)
			}
		}
		_, metrics := m.Call("GET", "/metrics", "")
		for _, want := range []string{
			`task_queue_size{queue="q"} 3`,
			`api_requests_total{method="Enqueue",service="rowlock.v1.TaskService"} 1`,
			`api_errors_total{method="Enqueue",service="rowlock.v1.TaskService"} 0`,
			`api_requests_total{method="GetTask",service="rowlock.v1.TaskService"} 1`,
			`api_errors_total{method="GetTask",service="rowlock.v1.TaskService"} 0`,
			`rowlock_api_responses_total{code="NotFound",method="GetTask",service="rowlock.v1.TaskService"} 1`,
			`api_request_duration_seconds_count{method="Enqueue",service="rowlock.v1.TaskService"} 1`,
		} {
			if !strings.Contains(metrics, want+"\n") {
				t.Errorf("no %s in the metrics", want)
			}
		}
		if code, body := m.Call("POST", "/debug/pprof/symbol", "0x1"); code != http.StatusOK {
			t.Errorf("got %d %s for a POST of symbols, want 200", code, body)
		}
		if code, _ := servertest.Start(t).Call("GET", "/debug/pprof/", ""); code != http.StatusNotFound {
			t.Errorf("pprof is served without having been asked for: %d", code)
		}
	})
}

func TestHealthAndReflection(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Until("serving", func() bool {
			out, err := healthpb.NewHealthClient(m.Conn).Check(m.Ctx(), &healthpb.HealthCheckRequest{Service: "rowlock.v1.TaskService"})
			return err == nil && out.GetStatus() == healthpb.HealthCheckResponse_SERVING
		})
		stream, err := reflectionpb.NewServerReflectionClient(m.Conn).ServerReflectionInfo(m.Ctx())
		m.Check(err)
		m.Check(stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}))
		out, err := stream.Recv()
		if err != nil || !strings.Contains(out.String(), "rowlock.v1.WorkerService") {
			t.Errorf("got %v, error %v", out, err)
		}
	})
}

// TestOversizedRequestIsFinal sends each batch completely before it reads the response, as many HTTP clients do.
func TestOversizedRequestIsFinal(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		one := `{"queue":"q","payload_json":"` + strings.Repeat("x", 900_000) + `"}`
		for tasks, limit := range map[int]string{6: "limit 5242880 bytes", 20: "limit 8388608 bytes"} {
			body := `{"tasks":[` + strings.Repeat(one+",", tasks-1) + one + `]}`
			conn := m.Dial(m.Server.HTTPAddr())
			defer conn.Close()
			if _, err := fmt.Fprintf(conn, "POST /v1/tasks HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(body), body); err != nil {
				t.Fatalf("%d tasks: %v", tasks, err)
			}
			response, err := io.ReadAll(conn)
			for _, want := range []string{"HTTP/1.1 413", `"reason":"too_large"`, limit} {
				if !strings.Contains(string(response), want) {
					t.Errorf("%d tasks: got %s, %v, want %s", tasks, response, err, want)
				}
			}
		}
	})
}

// The server survives garbage on either port, and oversized messages.
func TestMalformedInputIsRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for _, addr := range []string{m.Server.APIAddr(), m.Server.HTTPAddr()} {
			for _, junk := range [][]byte{
				bytes.Repeat([]byte{0xff}, 64<<10), []byte("GET / HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("y", 2*httpapi.MaxHeader) + "\r\n\r\n"),
				[]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff"), {0},
			} {
				conn := m.Dial(addr)
				_, _ = conn.Write(junk) // the server may close the connection first
				_ = conn.Close()
			}
		}
		huge := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", Payload: make([]byte, 32<<20)}}}
		if _, err := m.Tasks.Enqueue(m.Ctx(), huge); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "limit 5242880") {
			t.Errorf("a huge message: %v, want InvalidArgument with the limit", err)
		}
		var raw []byte
		err := m.Conn.Invoke(m.Ctx(), "/rowlock.v1.TaskService/Enqueue", []byte("\xff\xff\xff"), &raw, grpc.ForceCodec(rpctest.RawCodec{}))
		if status.Code(err) != codes.Internal && status.Code(err) != codes.InvalidArgument {
			t.Errorf("a message that isn't protobuf: %v", err)
		}
		if err := m.Conn.Invoke(m.Ctx(), "/rowlock.v1.TaskService/Nothing", &pb.GetTaskRequest{}, &pb.GetTaskResponse{}); status.Code(err) != codes.Unimplemented {
			t.Errorf("an unknown method: %v, want Unimplemented", err)
		}
		m.Enqueue(rpctest.Some(1, "q")...)
	})
}

// TestActivityOverHTTP checks the HTTP route of the activity history.
func TestActivityOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(3, "q")...)
		response := m.Request("GET", "/v1/activity?seconds=60", "")
		var told struct {
			Step    float64  `json:"step_seconds"`
			Pending []uint32 `json:"pending"`
		}
		if err := json.NewDecoder(response.Body).Decode(&told); err != nil || response.StatusCode != http.StatusOK || told.Step != 10 {
			t.Errorf("status %d, %+v, %v", response.StatusCode, told, err)
		}
	})
}
