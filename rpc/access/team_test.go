package access_test

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// grant creates a token with grants such as "reader:mail.*".
func (c *cluster) grant(name string, grants ...string) string {
	c.t.Helper()
	req := &pb.CreateTokenRequest{Name: name}
	for _, g := range grants {
		role, queues, _ := strings.Cut(g, ":")
		req.Grants = append(req.Grants, &pb.Grant{Role: role, Queues: strings.Split(queues, ",")})
	}
	return must[*pb.CreateTokenResponse](c.t)(pb.NewAccessServiceClient(c.conn).CreateToken(c.as(c.root), req)).GetSecret()
}

// response is a response in JSON.
type response string

// at returns the value at a path of field names and indexes, or "".
func (r response) at(path ...any) string {
	var v any
	_ = json.Unmarshal([]byte(r), &v)
	for _, step := range path {
		switch in := v.(type) {
		case map[string]any:
			v = in[step.(string)]
		case []any:
			v = in[step.(int)]
		}
	}
	if v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

var snakeCase = protojson.MarshalOptions{UseProtoNames: true}

func toJSON(m proto.Message) string {
	text, err := snakeCase.Marshal(m)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// try calls a unary method, given by its short name, with a request in JSON.
func (c *cluster) try(token, method, format string, args ...any) (out response, err error) {
	c.t.Helper()
	err = fmt.Errorf("no method %s", method)
	methods(func(name string, m protoreflect.MethodDescriptor) {
		if string(m.Name()) != method {
			return
		}
		req, reply := empty(m), dynamicpb.NewMessage(m.Output())
		if err := protojson.Unmarshal(fmt.Appendf(nil, format, args...), req); err != nil {
			c.t.Fatal(method, err)
		}
		err = c.conn.Invoke(c.as(token), name, req, reply)
		out = response(toJSON(reply))
	})
	return out, err
}

// do is try for a request that must succeed.
func (c *cluster) do(token, method, format string, args ...any) response {
	c.t.Helper()
	out, err := c.try(token, method, format, args...)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, fmt.Sprintf(format, args...), err)
	}
	return out
}

// resources are names and IDs by kind of resource.
type resources map[string][]string

// plant creates every kind of resource, and a task in every state, in one queue. It writes label into all metadata and content into
// everything that a viewer must not see. The first task is running, under the first token; the second is pending.
func (c *cluster) plant(token, queue, label, content string) resources {
	c.t.Helper()
	r := resources{"queue": {queue}, "schedule": {queue}, "worker": {queue}}
	add := func(kind, id string) string {
		r[kind] = slices.Insert(r[kind], 0, id)
		return id
	}
	spec := fmt.Sprintf(`"queue":%q, "kind":%q, "labels":{"l":%[2]q}, "payload_json":{"p":%q}`, queue, label, content)
	enqueue := func(more string) string {
		return add("task", c.do(token, "Enqueue", `{"tasks":[{%s %s}]}`, spec, more).at("results", 0, "task_id"))
	}
	session := add("session", c.do(token, "OpenSession", `{"worker":{"worker_id":%q, "pool":%q, "queues":[{"queue":%[1]q}]}}`,
		queue, label).at("session_id"))
	lease := func() string {
		id := enqueue("")
		fence := add("token", c.do(token, "Lease", `{"session_id":%s, "wait_seconds":30}`, session).at("tasks", 0, "token"))
		held := fmt.Sprintf(`"task_id":%q, "token":%s`, id, fence)
		c.do(token, "WriteJournal", `{"writes":[{%s, "kind":"step", "name":"s", "value_json":%q}, {%[1]s, "kind":"step", "name":%[3]q, "error":%[2]q}]}`,
			held, content, label)
		return held
	}
	c.do(token, "Complete", `{%s, "result_json":%q}`, lease(), content)
	c.do(token, "Fail", `{%s, "failure":{"message":%q, "permanent":true}}`, lease(), content)
	c.do(token, "Fail", `{%s, "failure":{"message":%q, "retry_after_seconds":86400}}`, lease(), content)
	add("failed", r["task"][0])
	held := lease()
	c.do(token, "WriteJournal", `{"writes":[{%s, "kind":"sleep", "name":"f (retry)", "seconds":86400}, {%[1]s, "kind":"step", "name":"f", "error":%q}]}`,
		held, content)
	c.do(token, "Suspend", `{%s}`, held)
	add("retrying", r["task"][0])
	held = lease()
	running := r["task"][0]
	c.do(token, "Heartbeat", `{"session_id":%s, "held":[{%s}], "progress":[{%[2]s, "message":%q}]}`, session, held, content)
	c.do(token, "WriteOutput", `{"chunks":[{%s, "queue":%q, "attempt":1, "sequence":1, "data":%s}]}`,
		held, queue, must[[]byte](c.t)(json.Marshal([]byte(content))))

	add("batch", c.do(token, "CreateBatch", `{"name":%q, "on_complete":{%s}}`, label, spec).at("batch", "id"))
	add("batch", c.do(token, "CreateBatch", `{"name":%q}`, label).at("batch", "id"))
	enqueue(fmt.Sprintf(`, "unique_key":"shared", "batch_id":%q`, r["batch"][1]))
	add("workflow", add("task", c.do(token, "EnqueueGraph", `{"name":%q, "tasks":[{%s, "ref":"a", "depends_on":[%q]}]}`,
		label, spec, running).at("workflow_id")))
	for name, makes := range map[string]string{
		queue: `"task":{%s}`, queue + ".w": `"workflow":{"tasks":[{%s, "ref":"a"}]}`,
		queue + ".b": `"batch":{"tasks":[{%s}], "on_death":{%[1]s}}`,
	} {
		c.do(token, "PutSchedule", `{"name":%q, "spec":{"expression":"0 0 29 2 *"}, %s}`, name, fmt.Sprintf(makes, spec))
	}
	r["schedule"] = append(r["schedule"], queue+".w", queue+".b")
	operation := add("operation", c.do(token, "StartOperation", `{"action":"retry", "name":%q, "selection":{"queue":%q, "where":%q}}`,
		label, queue, "payload.p != '"+content+"'").at("operation", "id"))
	rpctest.Until(c.t, rpctest.Timeout, "the operation has ended", func() bool {
		return c.do(token, "GetOperation", `{"id":%q}`, operation).at("operation", "state") != "running"
	})
	i := slices.Index(r["task"], running)
	r["task"][0], r["task"][i] = running, r["task"][0]
	return r
}

// state returns a team's planted resources and everything else that refers to its queues. It bypasses the API.
func (c *cluster) state(pattern string, r resources) string {
	var all []any
	keep := func(v any, _ bool) { all = append(all, v) }
	ours := func(queue string) bool { return task.MatchQueue(pattern, queue) }
	err := c.node.Read(c.t.Context(), true, func(v *raftfsm.View) error {
		for _, text := range slices.Concat(r["task"], r["batch"], r["operation"]) {
			id, _ := task.ParseID(text)
			t, ok, err := v.Task(id)
			if err != nil {
				return err
			}
			keep(t, ok)
			keep(v.Journal(id, 0, math.MaxInt))
			keep(v.Batch(id))
			keep(v.Workflow(id))
			keep(v.Operation(id))
		}
		for _, q := range v.Queues("", math.MaxInt) {
			if ours(q.Name) || ours(q.Settings.DeadLetterQueue) {
				all = append(all, q)
			}
		}
		for _, s := range v.Schedules("", "", math.MaxInt32) {
			if slices.ContainsFunc(s.Queues(), ours) {
				all = append(all, s)
			}
		}
		for _, s := range v.Sessions() {
			if s.Serves(r["queue"][0]) || ours(s.Queues[0].Queue) {
				all = append(all, s)
			}
		}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return string(must[[]byte](c.t)(json.Marshal(all)))
}
