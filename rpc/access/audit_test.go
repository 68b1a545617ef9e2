package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// audit returns "who: action" for the records that a token sees, oldest first. It reads them in both directions, in small pages.
func (c *cluster) audit(token string) (lines []string) {
	c.t.Helper()
	read := func(req *pb.ListAuditRequest) (lines []string) {
		for req.Limit = 2; ; {
			page := must[*pb.ListAuditResponse](c.t)(pb.NewAccessServiceClient(c.conn).ListAudit(c.as(token), req))
			for _, r := range page.GetRecords() {
				lines = append(lines, r.GetWho()+": "+r.GetAction())
			}
			switch {
			case page.GetNext() == 0:
				return lines
			case req.After != nil:
				req.After = &page.Next
			default:
				req.Before = page.GetNext()
			}
		}
	}
	lines, down := read(&pb.ListAuditRequest{After: new(uint64(0))}), read(&pb.ListAuditRequest{})
	if slices.Reverse(down); !slices.Equal(lines, down) {
		c.t.Errorf("got %q oldest first, but %q newest first", lines, down)
	}
	return lines
}

func TestTeamsReadTheirOwnAuditRecords(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		mail, billing := c.grant("mail", "operator:mail.*"), c.grant("billing", "operator:billing.*")
		id := c.do(mail, "Enqueue", `{"tasks":[{"queue":"mail.out"}]}`).at("results", 0, "task_id")
		batch := c.do(mail, "CreateBatch", `{}`).at("batch", "id")
		c.do(mail, "PauseQueue", `{"name":"mail.out"}`)
		c.do(billing, "PauseQueue", `{"name":"billing.in"}`)
		c.do(c.root, "RetryTasks", `{"ids":[%q]}`, id)
		c.do(mail, "PutSchedule", `{"name":"nightly", "spec":{"expression":"0 0 29 2 *"}, "task":{"queue":"mail.out"}}`)
		c.do(c.root, "DeleteSchedule", `{"name":"nightly"}`)
		c.do(mail, "CancelBatch", `{"id":%q}`, batch)
		c.do(c.root, "StartOperation", `{"action":"retry", "name":"billing.in", "selection":{"queue":"mail.out"}}`)
		c.do(c.root, "StartOperation", `{"action":"retry", "name":"mail.out"}`)
		c.do(c.root, "MoveTasks", `{"ids":[%q], "queue":"billing.in"}`, id)
		c.grant("mail.out", "viewer:mail.*")

		want := []string{
			"mail: pause queue", "bootstrap: retry tasks", "mail: put schedule", "bootstrap: delete schedule", "mail: cancel batch",
			"bootstrap: start operation retry",
		}
		if got := c.audit(mail); !slices.Equal(got, want) {
			t.Errorf("mail sees %q, want %q", got, want)
		}
		if got := c.audit(billing); !slices.Equal(got, []string{"billing: pause queue"}) {
			t.Errorf("billing sees %q, want only its own record", got)
		}
		if got := fmt.Sprint(c.audit(c.grant("all", "operator:*"))); !strings.Contains(got, "move tasks") || strings.Contains(got, "token") {
			t.Errorf("an operator of all queues sees %s, want the move and nothing about tokens", got)
		}
		c.expect(codes.PermissionDenied, c.grant("reader", "reader:mail.*"), "ListAudit", `{}`)

		flood := &task.Audited{Note: task.AuditNote{Team: "billing.*", Queues: "billing.in", Target: strings.Repeat("t", 16<<10)}}
		must[[]task.Result](t)(node.SubmitGrouped(t.Context(), c.node, slices.Repeat([]task.Command{flood}, 1100)))
		if first := c.do(c.root, "ListAudit", `{"limit":1}`).at("first"); first == "1" {
			t.Fatal("the flood evicted nothing")
		}
		if got := c.audit(mail); !slices.Equal(got, want) {
			t.Errorf("after billing's flood, mail sees %q, want %q", got, want)
		}
	})
}

func TestHoldsNameTheirAuthor(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		mail, request := c.grant("mail", "operator:mail.*"), `{"name":"mail.out", "target":{"fair_key":"acme"}`
		if by := c.do(c.root, "HoldTasks", "%s", request+`, "reason":"outage"}`).at("hold", "set_by"); by != "bootstrap" {
			t.Errorf("the hold was set by %v, want bootstrap", by)
		}
		c.expect(codes.PermissionDenied, c.grant("worker", "worker:mail.*"), "LiftHold", "%s", request+"}")
		page := must[*pb.ListAuditResponse](t)(pb.NewAccessServiceClient(c.conn).ListAudit(c.as(mail), &pb.ListAuditRequest{}))
		if !slices.ContainsFunc(page.GetRecords(), func(r *pb.AuditRecord) bool {
			return r.GetAction() == "hold tasks" && task.AuditTargetText(r.GetTarget()) == "mail.out, fair key acme" && r.GetReason() == "outage"
		}) {
			t.Errorf("the queue's team sees %v, want the hold with its key and reason", page.GetRecords())
		}
	})
}

func TestSchedulePauseAndAcknowledgementNameTheCaller(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		ann := c.grant("ann", "operator:mail.*")
		c.do(c.root, "PutSchedule", `{"name":"s", "spec":{"expression":"0 0 29 2 *"}, "task":{"queue":"mail.out"}}`)
		c.do(c.root, "TriggerSchedule", `{"name":"s"}`)
		time.Sleep(2 * time.Minute) // no worker is connected
		health := func(path ...any) string {
			return c.do(ann, "GetSchedule", `{"name":"s"}`).at(append([]any{"schedule", "health"}, path...)...)
		}
		c.do(ann, "AcknowledgeSchedule", `{"name":"s", "reason":"known", "seen_at":%q}`, health("latest_problem_at"))
		if got, want := health("reason"), "It was acknowledged by ann (known)."; !strings.HasSuffix(got, want) {
			t.Errorf("got the reason %q, want it to end with %q", got, want)
		}
		c.do(ann, "PauseSchedule", `{"name":"s", "reason":"moving"}`)
		if got, want := health("reason"), "The schedule is paused by ann (moving)."; got != want {
			t.Errorf("got the reason %q, want %q", got, want)
		}
		want := []string{"bootstrap: put schedule", "bootstrap: trigger schedule", "ann: acknowledge schedule", "ann: pause schedule"}
		if got := c.audit(ann); !slices.Equal(got, want) {
			t.Errorf("got the audit records %q, want %q", got, want)
		}
	})
}
