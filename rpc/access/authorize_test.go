package access_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// expect checks the status code of a request.
func (c *cluster) expect(want codes.Code, token, method, format string, args ...any) {
	c.t.Helper()
	if _, err := c.try(token, method, format, args...); status.Code(err) != want {
		c.t.Errorf("%s %s: %v, want %s", method, fmt.Sprintf(format, args...), err, want)
	}
}

// countingNode counts reads.
type countingNode struct {
	*raftfsm.Node
	reads int
}

func (n *countingNode) Read(ctx context.Context, stale bool, fn func(*raftfsm.View) error) error {
	n.reads++
	return n.Node.Read(ctx, stale, fn)
}

// guard returns a guard for the test's own handlers, and the context of a request by an operator of billing.*.
func (c *cluster) guard(n node.Node) (*access.Guard, context.Context) {
	g := access.New(access.Config{
		Node: n, Bootstrap: access.Bootstrap{Hashes: []access.Hash{access.HashOf(c.root)}}, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
	})
	return g, metadata.NewIncomingContext(c.as(""), metadata.Pairs("authorization", "Bearer "+c.grant("billing", "operator:billing.*")))
}

// unsendable is a stream on which sending panics.
type unsendable struct {
	grpc.ServerStream
	context func() context.Context
}

func (s unsendable) Context() context.Context { return s.context() }

func TestFaultyHandlersFailClosed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		g, ctx := c.guard(c.node)
		run := func(handler func(context.Context)) error {
			reply, err := g.Unary(access.Clients, pb.TaskService_Enqueue_FullMethodName, func(ctx context.Context, _ any) (any, error) {
				handler(ctx)
				return &pb.EnqueueResponse{}, nil
			})(ctx, &pb.EnqueueRequest{})
			if reply != nil {
				t.Error("the response was released")
			}
			return err
		}
		if err := run(func(context.Context) {}); !errors.Is(err, permit.ErrUnchecked) {
			t.Errorf("no authorization: %v", err)
		}
		own := &task.SetQueueMode{Queue: "billing.in", Mode: task.QueuePaused}
		for name, handler := range map[string]func(context.Context){
			"ignored denial": func(ctx context.Context) {
				_ = permit.From(ctx).Queue("mail.out")
				_, _ = node.Propose(ctx, c.node, own, false)
			},
			"foreign command after an own one": func(ctx context.Context) {
				_, _ = node.Submit(ctx, c.node, []task.Command{own, &task.SetQueueMode{Queue: "mail.out", Mode: task.QueuePaused}}, false)
			},
			"command without a rule": func(ctx context.Context) { _, _ = node.Propose(ctx, c.node, &task.ResumeCluster{}, false) },
		} {
			if err := run(handler); !permit.IsDenial(err) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if queues := c.do(c.root, "ListQueues", `{}`).at("queues"); queues != "" {
			t.Errorf("a command was applied: %s", queues)
		}
		err := g.Stream(access.Clients, pb.WatchService_Watch_FullMethodName, func(_ any, s grpc.ServerStream) error {
			return s.SendMsg(&pb.WatchResponse{})
		})(nil, unsendable{context: func() context.Context { return ctx }})
		if !errors.Is(err, permit.ErrUnchecked) {
			t.Errorf("stream without authorization: %v", err)
		}
	})
}

// leastAllocs returns the allocations of fn, averaged over the best of several short samples. The count covers the whole process, so a
// running member adds to a sample, and adds more the longer the sample takes.
func leastAllocs(fn func()) float64 {
	least := math.Inf(1)
	for i := 0; i < 100 && least > 0; i++ {
		least = min(least, testing.AllocsPerRun(10, fn))
	}
	return least
}

func TestReferencesAreResolvedInOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		n := &countingNode{Node: c.node}
		g, ctx := c.guard(n)
		_, err := g.Unary(access.Clients, pb.TaskService_Enqueue_FullMethodName, func(ctx context.Context, _ any) (any, error) {
			plain := &task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: "billing.in"}}, 500)}
			res := must[task.Result](t)(node.Propose(ctx, n, plain, false))
			if allocs := leastAllocs(func() { _ = permit.From(ctx).Commands(ctx, plain) }); n.reads != 0 || allocs != 0 {
				t.Errorf("an enqueue without references took %d reads and %g allocations", n.reads, allocs)
			}
			children, cancel := &task.Enqueue{}, &task.Cancel{}
			for _, item := range res.Items {
				children.Tasks = append(children.Tasks, task.NewTask{Queue: "billing.in", DependsOn: []task.ID{item.ID}})
				cancel.IDs = append(cancel.IDs, item.ID)
			}
			must[[]task.Result](t)(node.Submit(ctx, n, []task.Command{children, cancel}, false))
			_, err := node.Propose(ctx, n, &task.Delete{IDs: cancel.IDs}, false)
			return &pb.EnqueueResponse{}, err
		})(ctx, &pb.EnqueueRequest{})
		if err != nil || n.reads != 1 {
			t.Errorf("%d reads, want 1; error: %v", n.reads, err)
		}
	})
}

func TestUnresolvableReferences(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		billing := c.grant("billing", "operator:billing.*", "worker:billing.*")
		gone := c.do(billing, "Enqueue", `{"tasks":[{"queue":"billing.in"}]}`).at("results", 0, "task_id")
		next := must[task.ID](t)(task.ParseID(gone)) + 1
		for _, method := range []string{"GetTask", "RescheduleTask", "CloseBatch", "CancelBatch", "CancelWorkflow", "AbortOperation"} {
			c.expect(codes.PermissionDenied, billing, method, `{"id":%q}`, next)
			c.expect(codes.NotFound, c.root, method, `{"id":%q}`, next)
		}
		c.expect(codes.PermissionDenied, billing, "Enqueue", `{"tasks":[{"queue":"billing.in", "depends_on":[%q]}]}`, next)
		c.expect(codes.PermissionDenied, billing, "CloseSession", `{"session_id":%d}`, 1<<52)
		c.expect(codes.PermissionDenied, billing, "StartOperation", `{"action":"delete"}`)
		c.expect(codes.PermissionDenied, billing, "StartOperation", `{"action":"delete", "selection":{}}`)
		if audit := c.do(c.root, "ListAudit", `{}`); strings.Contains(string(audit), "start operation") {
			t.Errorf("a denied request wrote to the replicated log: %s", audit)
		}

		// Programs rely on these responses for resources that are gone.
		for range 2 {
			if out := c.do(billing, "DeleteTasks", `{"ids":[%q], "request_id":"r"}`, gone); out.at("results", 0, "error") != "" {
				t.Errorf("deletion and its retry: %s", out)
			}
		}
		c.expect(codes.NotFound, billing, "WaitTask", `{"id":%q}`, gone)
		c.expect(codes.NotFound, billing, "GetSchedule", `{"name":"unused"}`)
		out := c.do(billing, "Enqueue", `{"tasks":[{"queue":"billing.in", "depends_on":[%q]}, {"queue":"billing.in"}]}`, gone)
		if out.at("results", 0, "error") == "" || out.at("results", 1, "task_id") == "" {
			t.Errorf("a missing parent must fail only its child: %s", out)
		}
	})
}

// TestDeniedRequestChangesNothing uses a method that proposes a separate command for each item.
func TestDeniedRequestChangesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		billing := c.grant("billing", "operator:billing.*")
		out := c.do(billing, "Enqueue", `{"tasks":[{"queue":"billing.in"}, {"queue":"billing.in"}]}`)
		own := resources{"task": {out.at("results", 0, "task_id"), out.at("results", 1, "task_id")}}
		before := c.state("*", own)
		c.expect(codes.PermissionDenied, billing, "CorrectTasks", `{"corrections":[{"id":%q, "priority":1}, {"id":%q, "queue":"mail.out"}]}`,
			own["task"][0], own["task"][1])
		if c.state("*", own) != before {
			t.Error("the first correction was applied")
		}
	})
}

func TestSharedDeadLetterQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		c.do(c.root, "SetQueue", `{"name":"mail.out", "settings":{"dead_letter_queue":"shared"}}`)
		c.plant(c.root, "mail.out", "label", "content")
		billing := c.grant("billing", "operator:billing.*,shared")
		id := c.do(billing, "ListTasks", `{}`).at("tasks", 0, "id")
		for _, method := range []string{"CorrectTasks", "EditTasks"} {
			for _, queue := range []string{"", "shared"} {
				c.expect(codes.PermissionDenied, billing, method, `{"corrections":[{"id":%q, "queue":%q, "payload_json":1}]}`, id, queue)
			}
		}
		c.do(billing, "CorrectTasks", `{"corrections":[{"id":%q, "queue":"billing.in", "payload_json":1}]}`, id)
		if out := c.do(c.root, "GetTask", `{"id":%q}`, id); out.at("task", "queue") != "billing.in" {
			t.Errorf("the corrected task left the team's queues: %s", out)
		}
	})
}

func TestConcurrentClaimsOfScheduleName(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		tokens := map[string]string{"billing": c.grant("billing", "operator:billing"), "mail": c.grant("mail", "operator:mail")}
		for i := range 20 {
			results := make(chan error)
			for queue, token := range tokens {
				go func() {
					_, err := c.try(token, "PutSchedule", `{"name":"s%d", "spec":{"expression":"0 0 29 2 *"}, "task":{"queue":%q}}`, i, queue)
					results <- err
				}()
			}
			a, b := <-results, <-results
			if out := c.do(c.root, "GetSchedule", `{"name":"s%d"}`, i); (a == nil) == (b == nil) || out.at("schedule", "updated_at") !=
				out.at("schedule", "created_at") {
				t.Fatalf("one team overwrote the other's schedule: %v, %v, %s", a, b, out)
			}
		}
	})
}

func TestBatchOwner(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		tokens := map[string]string{
			"creator": c.grant("creator", "producer:mail.*,shared"), "colleague": c.grant("colleague", "operator:mail.*,shared"),
			"other": c.grant("other", "operator:billing.*,shared"),
		}
		create := func(token, request string) string { return c.do(token, "CreateBatch", "%s", request).at("batch", "id") }
		ownerless := func() string {
			return must[task.Result](t)(c.node.Propose(t.Context(), &task.CreateBatch{})).Items[0].ID.String()
		}
		filled, plain := ownerless(), create(tokens["creator"], `{}`)
		c.do(tokens["creator"], "Enqueue", `{"tasks":[{"queue":"mail.out", "batch_id":%q}]}`, filled)
		c.do(c.root, "PutSchedule", `{"name":"s", "spec":{"expression":"0 0 29 2 *"}, "batch":{"tasks":[{"queue":"mail.out"}]}}`)
		scheduled := c.do(c.root, "TriggerSchedule", `{"name":"s"}`).at("batch_id")
		c.do(c.root, "DeleteTasks", `{"ids":[%q]}`, must[task.ID](t)(task.ParseID(scheduled))+1)
		const team = "creator colleague"
		for name, x := range map[string]struct{ id, get, list string }{
			"no callbacks":                {plain, team, team},
			"callback in a shared queue":  {create(tokens["creator"], `{"on_complete":{"queue":"shared"}}`), team, team},
			"by an admin":                 {create(c.root, `{}`), "", ""},
			"by an admin, with callback":  {create(c.root, `{"on_complete":{"queue":"mail.done"}}`), team, team},
			"by a schedule":               {scheduled, team, team},
			"before level 5, with a task": {filled, team, team},
			"before level 5, empty":       {ownerless(), team + " other", ""},
		} {
			for who, token := range tokens {
				_, err := c.try(token, "GetBatch", `{"id":%q}`, x.id)
				listed := strings.Contains(string(c.do(token, "ListBatches", `{}`)), x.id)
				if (err == nil) != strings.Contains(x.get, who) || listed != strings.Contains(x.list, who) {
					t.Errorf("%s, as %s: listed: %t, get: %v", name, who, listed, err)
				}
			}
		}
		c.do(c.root, "SetGrants", `{"name":"creator", "grants":[{"role":"producer", "queues":["mail.out"]}]}`)
		c.expect(codes.OK, tokens["creator"], "CloseBatch", `{"id":%q}`, plain)
	})
}

func TestCancelBatchOfATeam(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		mail, billing := c.grant("mail", "operator:mail.*"), c.grant("billing", "operator:billing.*")
		id := c.do(mail, "CreateBatch", `{}`).at("batch", "id")
		member := `{"queue":"mail.out", "batch_id":"` + id + `"}`
		fill := func() { c.do(mail, "Enqueue", `{"tasks":[%s%s]}`, strings.Repeat(member+",", 4999), member) } // more than one read covers
		fill()
		foreign := c.do(c.root, "Enqueue", `{"tasks":[{"queue":"billing.in", "batch_id":%q}]}`, id).at("results", 0, "task_id")
		c.expect(codes.PermissionDenied, mail, "CancelBatch", `{"id":%q}`, id)
		fill()
		c.expect(codes.PermissionDenied, mail, "CancelBatch", `{"id":%q}`, id)

		c.do(billing, "CancelTasks", `{"ids":[%q]}`, foreign)
		c.do(billing, "Enqueue", `{"tasks":[{"queue":"billing.in"}]}`)
		c.expect(codes.PermissionDenied, billing, "CancelBatch", `{"id":%q}`, id)
		c.expect(codes.PermissionDenied, c.grant("producer", "producer:mail.*"), "CancelBatch", `{"id":%q}`, id)
		if got := c.do(mail, "CancelBatch", `{"id":%q}`, id).at("tasks"); got != "10000" {
			t.Errorf("cancelled %s tasks, want 10000", got)
		}

		ownerless := must[task.Result](t)(c.node.Propose(t.Context(), &task.CreateBatch{})).Items[0].ID.String()
		c.expect(codes.PermissionDenied, billing, "CancelBatch", `{"id":%q}`, ownerless)
	})
}
