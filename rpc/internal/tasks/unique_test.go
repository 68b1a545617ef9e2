package tasks_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestRefusalSaysWhenTheWindowEnds checks the requests that a window refuses after its task was deleted.
func TestRefusalSaysWhenTheWindowEnds(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		wanted := &pb.NewTask{Queue: "q", UniqueKey: "k", UniqueWindowSeconds: 10}
		holder, elsewhere := m.Enqueue(wanted)[0], m.Enqueue(&pb.NewTask{Queue: "other", UniqueKey: "k"})[0]
		end := m.Get(holder).GetEnqueuedAt().AsTime().Add(11*time.Second - 1).Truncate(time.Second)
		m.Delete(holder)
		enqueue := func(task *pb.NewTask) *pb.Status {
			out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{task}})
			m.Check(err)
			return out.GetResults()[0].GetError()
		}
		_, graph := workflows(m).EnqueueGraph(m.Ctx(), &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{{Ref: "a", Queue: "q", UniqueKey: "k"}}})
		moved, err := m.Tasks.MoveTasks(m.Ctx(), &pb.MoveTasksRequest{Ids: []string{elsewhere}, Queue: "q"})
		m.Check(err)
		imported := m.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{{Id: "0000000000ZZZ", Queue: "q", UniqueKey: "k", State: pb.Task_pending}}})
		for request, text := range map[string]string{
			"enqueue": enqueue(wanted).GetMessage(), "graph": status.Convert(graph).Message(),
			"move": moved.GetResults()[0].GetError().GetMessage(), "import": imported[0].GetError().GetMessage(),
		} {
			if want := "window ends at " + end.UTC().Format(time.RFC3339); !strings.Contains(text, want) || strings.Contains(text, elsewhere) {
				t.Errorf("%s: got %q, want %q and not the refused task's ID", request, text, want)
			}
		}
		if got, want := enqueue(&pb.NewTask{Queue: "other", UniqueKey: "k"}).GetMessage(), "the unique key is taken by task "+elsewhere; got != want {
			t.Errorf("without a window: got %q, want %q", got, want)
		}
		time.Sleep(time.Until(end))
		if refusal := enqueue(wanted); refusal != nil {
			t.Errorf("at the stated time: %v", refusal)
		}
	})
}
