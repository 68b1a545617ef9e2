package access_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/access"
)

func TestEveryMethodNamesARoleThatAllowsIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		named := regexp.MustCompile(`requires the (\w+)( or \w+)? role`)
		rules := access.Rules()
		for _, role := range []access.Role{access.Enqueuer, access.Viewer} {
			token := c.token(string(role), role, "mine")
			methods(func(name string, m protoreflect.MethodDescriptor) {
				err := c.call(c.as(token), name, m, empty(m))
				if status.Code(err) != codes.PermissionDenied {
					return
				}
				match := named.FindStringSubmatch(err.Error())
				if match == nil || !access.Role(match[1]).May(rules[name].Action) {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
	})
}

func TestDenialsOfResourcesNameTheMissingRole(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		token := c.granted("app", "worker:mail", "enqueuer:mail", "operator:own")
		planted := c.plant(c.root, "mail", "label", "content")
		id := planted["task"][0]
		for _, test := range []struct{ method, request, want string }{
			{
				"Enqueue", `{"tasks":[{"queue":"other"}]}`,
				`app may not enqueue to "other": that requires the enqueuer or producer role there; it may enqueue to mail, own`,
			},
			{
				"EnqueueGraph", `{"tasks":[{"queue":"mail", "ref":"a"}]}`,
				`app may not manage tasks in "mail": that requires the producer role`,
			},
			{"GetTask", fmt.Sprintf(`{"id":%q}`, id), "requires the viewer role on its queues; it may read own"},
			{"CancelTasks", fmt.Sprintf(`{"ids":[%q]}`, id), "requires the producer role"},
			{"RetryTasks", fmt.Sprintf(`{"ids":[%q]}`, id), "requires the operator role"},
		} {
			_, err := c.try(token, test.method, "%s", test.request)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s: got %v, want %q", test.method, err, test.want)
			}
		}

		const spawn = `{"writes":[{"task_id":%q, "token":%q, "kind":"child", "name":"c", "child":{"queue":"mail"}}]}`
		const want = `app may not spawn a child in "mail": that requires the producer role`
		got := c.do(token, "WriteJournal", spawn, id, planted["token"][0]).at("results", 0, "error", "message")
		if !strings.HasPrefix(got, want) {
			t.Errorf("a child: got %q, want %q", got, want)
		}
	})
}

func TestDenialNamesTheAuditLog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		_, err := c.try(c.granted("ada", "viewer:*"), "ListAudit", "{}")
		const want = "ada may not read the audit log: that requires the operator role"
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	})
}
