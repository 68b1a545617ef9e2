package watch_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/stored"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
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

// The data in storedHistory was written by 0.11.0, in simulated time and held at feature level 8, where positions have no marks. The
// directory "after" continues the directory "before" with ten tasks, up to storedPosition.
const (
	storedHistory  = "testdata/level8.zip"
	storedPosition = "16"
)

func wantPositionLost(m *rpctest.Member, position string) {
	m.T.Helper()
	enqueueSingly(m, 20)
	if got := fault.Reason(watchRefused(m, &pb.WatchRequest{After: position})); got != "position_lost" {
		m.T.Errorf("got the reason %q, want position_lost", got)
	}
}

func TestPositionWithoutAMarkIsRefusedInAnotherHistory(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		time.Sleep(time.Minute) // past the stored time
		wantPositionLost(servertest.Start(t), storedPosition)
		wantPositionLost(servertest.StartIn(t, filepath.Join(stored.Unpack(t, storedHistory), "before")), storedPosition)
	})
}

func TestPositionOfAnotherHistoryIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		tasks       int
		startsEmpty bool
	}{
		"another cluster":                {tasks: 10, startsEmpty: true},
		"another cluster without events": {startsEmpty: true},
		"a rollback":                     {tasks: 10},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				dir, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
				m := servertest.StartIn(t, dir)
				m.Stop()
				if !c.startsEmpty {
					m.Check(os.CopyFS(other, os.DirFS(dir)))
				}
				m = servertest.StartIn(t, dir)
				position := enqueueSingly(m, c.tasks)
				m.Stop()
				time.Sleep(time.Millisecond)
				wantPositionLost(servertest.StartIn(t, other), position)
			})
		})
	}
}

func TestPositionSurvivesAnUpgradeAndRestarts(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		dir := filepath.Join(stored.Unpack(t, storedHistory), "after")
		position := storedPosition
		var m *rpctest.Member
		for _, starts := range []int{1, 1, 3} {
			for range starts {
				if m != nil {
					m.Stop()
				}
				time.Sleep(time.Minute)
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
