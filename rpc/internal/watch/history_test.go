package watch_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// enqueueSingly enqueues tasks in separate entries, and returns the position after them.
func enqueueSingly(m *rpctest.Member, n int) (position string) {
	m.T.Helper()
	for range n {
		m.Enqueue(&pb.NewTask{Queue: "q"})
	}
	list, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{})
	m.Check(err)
	return list.GetPosition()
}

func beforeMarks(c *rpctest.Config) { c.Node.SupportedLevel = task.LevelClockIDs - 1 }

func TestPositionOfAnotherHistoryIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		options     []rpctest.Option
		tasks       int
		startsEmpty bool
	}{
		"another cluster":                {tasks: 10, startsEmpty: true},
		"another cluster without events": {startsEmpty: true},
		"an older cluster":               {options: []rpctest.Option{beforeMarks}, tasks: 10, startsEmpty: true},
		"a rollback":                     {tasks: 10},
		"a rollback of an older cluster": {options: []rpctest.Option{beforeMarks}, tasks: 10},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				dir, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
				m := servertest.StartIn(t, dir, c.options...)
				m.Stop()
				if !c.startsEmpty {
					m.Check(os.CopyFS(other, os.DirFS(dir)))
				}
				m = servertest.StartIn(t, dir, c.options...)
				position := enqueueSingly(m, c.tasks)
				m.Stop()
				time.Sleep(time.Millisecond)
				m = servertest.StartIn(t, other)
				enqueueSingly(m, 20)
				if got := fault.Reason(watchRefused(m, &pb.WatchRequest{After: position})); got != "position_lost" {
					t.Errorf("got the reason %q, want position_lost", got)
				}
			})
		})
	}
}

func TestPositionSurvivesAnUpgradeAndRestarts(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := servertest.StartIn(t, dir, beforeMarks)
		position := enqueueSingly(m, 3)
		for _, restarts := range []int{1, 1, 3} {
			for range restarts {
				m.Stop()
				time.Sleep(time.Second)
				m = servertest.StartIn(t, dir)
			}
			id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
			event := openWatch(m, &pb.WatchRequest{After: position}).take(1)[0]
			if event.GetTaskId() != id {
				t.Fatalf("got %v, want the event of task %s", event, id)
			}
			position = event.GetPosition()
		}
	})
}
