package access_test

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/task"
)

// linkedTasks covers the tasks that run in the mail team's queues, but that the billing team can reach through a queue of its own.
func (x *interference) linkedTasks(mail string, all map[string]protoreflect.MethodDescriptor) {
	x.do(x.root, "SetQueue", `{"name":"mail.linked", "settings":{"dead_letter_queue":"billing.dead"}}`)
	x.sharedDeadLetters(mail, all)
	x.movedTasks()
	x.foreignChildren()
}

// lease leases the only pending task of a queue, and returns the fields that identify the lease.
func (c *cluster) lease(token, queue string) string {
	session := c.do(token, "OpenSession", `{"worker":{"worker_id":"w", "queues":[{"queue":%q}]}}`, queue).at("session_id")
	leased := c.do(token, "Lease", `{"session_id":%s, "wait_seconds":30}`, session)
	return fmt.Sprintf(`"task_id":%q, "token":%s`, leased.at("tasks", 0, "id"), leased.at("tasks", 0, "token"))
}

// deadLetter returns a dead letter of a queue that has recorded the step "s".
func (c *cluster) deadLetter(token, queue, options string) string {
	c.do(token, "PurgeQueue", `{"name":%q}`, queue)
	id := c.do(token, "Enqueue", `{"tasks":[{"queue":%q, "payload_json":"original" %s}]}`, queue, options).at("results", 0, "task_id")
	held := c.lease(token, queue)
	c.do(token, "WriteJournal", `{"writes":[{%s, "kind":"step", "name":"s", "value_json":1}]}`, held)
	c.do(token, "Fail", `{%s, "failure":{"message":"no", "permanent":true}}`, held)
	return id
}

// inputOf returns the payload and journal of a live task that runs in the mail team's queues, or "" for any other task.
func (c *cluster) inputOf(text string) (input string, state task.State) {
	id := must[task.ID](c.t)(task.ParseID(text))
	_ = c.node.Read(c.t.Context(), true, func(v *raftfsm.View) error {
		t, _ := v.Memory.Task(id)
		if state = v.LiveState(id); state != task.None && task.MatchQueue("mail.*", cmp.Or(t.OriginQueue, t.Queue)) {
			page, _ := v.Journal(id, 0, math.MaxInt)
			input = fmt.Sprint(string(t.Payload), t.Priority, page.Entries)
		}
		return nil
	})
	return input, state
}

// sharedDeadLetters names a mail task in a dead letter queue of the billing team in every field that takes a task. The billing team may
// retry, remove or take the task, but not choose what it does in the mail team's queue.
func (x *interference) sharedDeadLetters(mail string, all map[string]protoreflect.MethodDescriptor) {
	id := x.deadLetter(mail, "mail.linked", "")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m := all[name]
		if rule := access.Rules()[name]; rule.Scope != "named" || rule.Action == access.Observe {
			continue
		}
		base := empty(m)
		x.valid(base.ProtoReflect())
		for _, at := range paths(m.Input(), nil) {
			if kindOf(at.last()) != "task" || len(at) > 2 {
				continue
			}
			before, _ := x.inputOf(id)
			req := x.with(base, at, id)
			x.sendGRPC(x.billing, name, m, req)
			after, state := x.inputOf(id)
			if after != "" && after != before {
				x.t.Errorf("%s %s changed the input of the other team's dead letter\nfrom %s\nto   %s", name, toJSON(req), before, after)
			}
			if after != before || state != task.DeadLetter {
				id = x.deadLetter(mail, "mail.linked", "")
			}
		}
	}
	x.expect(codes.PermissionDenied, x.billing, "SignalTask", `{"task_id":%q, "name":"n", "message_id":"m"}`, id)
	x.expect(codes.PermissionDenied, x.billing, "RetryFromStep", `{"task_id":%q, "name":"s", "only":true}`, id)
	x.expect(codes.PermissionDenied, x.billing, "CompleteStep", `{"task_id":%q, "name":"s"}`, id)
	x.expect(codes.OK, x.billing, "RetryTasks", `{"ids":[%q]}`, id)

	id = x.deadLetter(mail, "mail.linked", `, "unique_key":"k", "unique_window_seconds":3600`)
	x.expect(codes.OK, mail, "SignalTask", `{"queue":"mail.linked", "unique_key":"k", "name":"n"}`)
	x.expect(codes.OK, x.grant("both", "operator:billing.dead", "producer:mail.*"), "RetryFromStep", `{"task_id":%q, "name":"s", "signals":"keep"}`, id)
}

// movedTasks uses the unique key of a task that was moved to the mail team, and whose window continues in the billing team's queue.
func (x *interference) movedTasks() {
	const key = `"queue":"billing.moved", "unique_key":%q`
	for i, request := range [][2]string{
		{"SignalTask", `{` + key + `, "name":"n"}`},
		{"SignalTask", `{` + key + `, "name":"n", "message_id":"m"}`},
		{"SignalTask", `{` + key + `, "name":"n", "start":{}}`},
		{"CancelTasks", `{` + key + `}`},
		{"RescheduleTask", `{` + key + `, "delay_seconds":60}`},
		{"Enqueue", `{"tasks":[{` + key + `, "unique_mode":"replace", "payload_json":2}]}`},
		{"Enqueue", `{"tasks":[{` + key + `, "unique_mode":"debounce", "delay_seconds":60, "payload_json":2}]}`},
	} {
		name := strconv.Itoa(i)
		id := x.do(x.billing, "Enqueue", `{"tasks":[{`+key+`, "unique_window_seconds":3600}]}`, name).at("results", 0, "task_id")
		x.do(x.root, "MoveTasks", `{"ids":[%q], "queue":"mail.moved"}`, id)
		before, _ := x.inputOf(id)
		_, err := x.try(x.billing, request[0], request[1], name)
		if after, _ := x.inputOf(id); before == "" || after != before {
			x.t.Errorf("%s (error %v) changed a task that was moved to the other team\nfrom %s\nto   %s", request, err, before, after)
		}
	}
	for _, method := range []string{"GetTask", "WaitTask", "CancelTasks", "RescheduleTask"} {
		x.expect(codes.PermissionDenied, x.billing, method, `{`+key+`}`, "0")
		x.expect(codes.NotFound, x.billing, method, `{`+key+`}`, "unused")
		x.expect(codes.PermissionDenied, x.billing, method, `{"queue":"mail.moved", "unique_key":"unused"}`)
	}
}

// foreignChildren repeats a step of the billing team that has spawned a child in the mail team's queue.
func (x *interference) foreignChildren() {
	id := x.do(x.billing, "Enqueue", `{"tasks":[{"queue":"billing.parent"}]}`).at("results", 0, "task_id")
	held := x.lease(x.root, "billing.parent")
	x.do(x.root, "WriteJournal", `{"writes":[{%s, "kind":"child", "name":"c", "child":{"queue":"mail.child"}}]}`, held)
	x.do(x.root, "Fail", `{%s, "failure":{"message":"no", "permanent":true}}`, x.lease(x.root, "mail.child"))
	x.do(x.root, "Fail", `{%s, "failure":{"message":"no", "permanent":true}}`, held)
	for _, only := range []bool{true, false} {
		x.expect(codes.PermissionDenied, x.billing, "RetryFromStep", `{"task_id":%q, "name":"c", "only":%t}`, id, only)
	}
	x.expect(codes.OK, x.root, "RetryFromStep", `{"task_id":%q, "name":"c", "only":true}`, id)
}
