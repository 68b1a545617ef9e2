package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// granted creates a token with grants of the form ROLE:QUEUE.
func (c *cluster) granted(name string, grants ...string) string {
	c.t.Helper()
	req := &pb.CreateTokenRequest{Name: name}
	for _, g := range grants {
		role, queue, _ := strings.Cut(g, ":")
		req.Grants = append(req.Grants, &pb.Grant{Role: role, Queues: []string{queue}})
	}
	return must[*pb.CreateTokenResponse](c.t)(pb.NewAccessServiceClient(c.conn).CreateToken(c.as(c.root), req)).GetSecret()
}

// enqueueOne enqueues a task, and fails the test if the request is refused as a whole.
func (c *cluster) enqueueOne(token, requestID string, t *pb.NewTask) *pb.EnqueueResult {
	c.t.Helper()
	req := &pb.EnqueueRequest{Tasks: []*pb.NewTask{t}, RequestId: requestID}
	return must[*pb.EnqueueResponse](c.t)(pb.NewTaskServiceClient(c.conn).Enqueue(c.as(token), req)).GetResults()[0]
}

func TestEnqueuerMayCallNothingElse(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		token := c.token("web", access.Enqueuer)
		var admitted []string
		methods(func(name string, m protoreflect.MethodDescriptor) {
			if status.Code(c.call(c.as(token), name, m, empty(m))) != codes.PermissionDenied {
				admitted = append(admitted, string(m.Name()))
			}
		})
		slices.Sort(admitted)
		if got, want := strings.Join(admitted, " "), "Enqueue GetStatus OpenProducer SignIn SignOut WhoAmI"; got != want {
			t.Errorf("an enqueuer may call %s, want %s", got, want)
		}
	})
}

func TestEnqueuerCannotInvolveOtherTasks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		tasks, batches := pb.NewTaskServiceClient(c.conn), pb.NewBatchServiceClient(c.conn)
		other := c.enqueueOne(c.root, "", &pb.NewTask{Queue: "mail", UniqueKey: "k", Payload: []byte("secret"), DelaySeconds: 3600}).GetTaskId()
		owner := c.token("owner", access.Producer, "mail")
		batch := must[*pb.CreateBatchResponse](t)(batches.CreateBatch(c.as(owner), &pb.CreateBatchRequest{})).GetBatch().GetId()
		get := func() *pb.Task {
			return must[*pb.GetTaskResponse](t)(tasks.GetTask(c.as(c.root), &pb.GetTaskRequest{Id: other})).GetTask()
		}
		before := get()
		for i, grants := range [][]string{
			{"enqueuer:mail"}, {"enqueuer:*"}, {"enqueuer:*", "reader:*"}, {"enqueuer:mail", "reader:*", "worker:*", "producer:own"},
		} {
			token := c.granted(fmt.Sprint("web", i), grants...)
			if r := c.enqueueOne(token, "", &pb.NewTask{Queue: "mail", SingletonKey: "s", DelaySeconds: 1}); r.GetTaskId() == "" {
				t.Errorf("%v: a plain task got %v", grants, r)
			}
			refused := []*pb.NewTask{
				{Queue: "mail", UniqueKey: "k", UniqueMode: pb.UniqueMode_replace},
				{Queue: "mail", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 1},
				{Queue: "mail", DependsOn: []string{other}},
				{Queue: "mail", Dependencies: []*pb.Dependency{{TaskId: other}}},
				{Queue: "mail", BatchId: batch},
				{Queue: "own", BatchId: batch},
			}
			if grants[0] != "enqueuer:*" {
				refused = append(refused, &pb.NewTask{Queue: "billing"})
			}
			for _, task := range refused {
				_, err := tasks.Enqueue(c.as(token), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "mail"}, task}})
				if status.Code(err) != codes.PermissionDenied {
					t.Errorf("%v: %v: got %v, want a denial", grants, task, err)
				}
			}
			graph := &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{{Queue: "mail", Ref: "a"}}}
			if _, err := pb.NewWorkflowServiceClient(c.conn).EnqueueGraph(c.as(token), graph); status.Code(err) != codes.PermissionDenied {
				t.Errorf("%v: a workflow: got %v, want a denial", grants, err)
			}
		}
		if after := get(); !proto.Equal(before, after) {
			t.Errorf("the other task changed from %v to %v", before, after)
		}
	})
}

func TestEnqueuerLearnsNothingAboutOtherTasks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		web, viewing := c.token("web", access.Enqueuer, "mail"), c.granted("viewing", "enqueuer:mail", "viewer:mail")
		other := c.enqueueOne(c.token("shop", access.Producer), "r", &pb.NewTask{Queue: "mail", UniqueKey: "k", UniqueWindowSeconds: 3600}).GetTaskId()
		taken := &pb.Status{Code: int32(codes.AlreadyExists), Reason: "unique_taken", Message: "the unique key is taken by another task"}
		for mode, refusal := range map[pb.UniqueMode]*pb.Status{pb.UniqueMode_return: nil, pb.UniqueMode_reject: taken} {
			duplicate := &pb.NewTask{Queue: "mail", UniqueKey: "k", UniqueMode: mode}
			for range 2 { // the second response is replayed
				if got := c.enqueueOne(web, mode.String(), duplicate); !proto.Equal(got, &pb.EnqueueResult{Existing: true, Error: refusal}) {
					t.Errorf("%s: got %v", mode, got)
				}
			}
			if got := c.enqueueOne(viewing, "", duplicate); got.GetTaskId() != other {
				t.Errorf("%s with the viewer role: got %v, want task %s", mode, got, other)
			}
		}
		own := c.enqueueOne(web, "r", &pb.NewTask{Queue: "mail"}).GetTaskId()
		if again := c.enqueueOne(web, "r", &pb.NewTask{Queue: "mail"}).GetTaskId(); own == other || again != own {
			t.Errorf("another caller's request ID of task %s gave %s and then %s", other, own, again)
		}
	})
}

// A program that gets its first token between a request and the retry must not enqueue twice.
func TestEnqueuerRetriesARequestThatHadNoToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t, func(config *rpc.Config) { config.Anonymous = true })
		first := c.enqueueOne("", "r", &pb.NewTask{Queue: "mail"})
		if again := c.enqueueOne(c.token("web", access.Enqueuer, "mail"), "r", &pb.NewTask{Queue: "mail"}); !proto.Equal(first, again) {
			t.Errorf("got %v and then %v", first, again)
		}
	})
}

func TestEnqueuerNamesFailureHandlersOnlyInItsQueues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		token := c.token("web", access.Enqueuer, "mail", "ops")
		for queue, want := range map[string]codes.Code{"": codes.OK, "ops": codes.OK, "billing": codes.PermissionDenied} {
			task := &pb.NewTask{Queue: "mail", Kind: "send", OnFailure: &pb.FailureHandler{Kind: "failed", Queue: queue}}
			response, err := pb.NewTaskServiceClient(c.conn).Enqueue(c.as(token), &pb.EnqueueRequest{Tasks: []*pb.NewTask{task}})
			if status.Code(err) != want || err == nil && response.GetResults()[0].GetTaskId() == "" {
				t.Errorf("a handler in queue %q: got %v, %v, want %s", queue, response, err, want)
			}
		}
	})
}
