package rpc

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// enqueueSingly enqueues tasks in separate entries, and returns the position after them.
func (m *member) enqueueSingly(n int) (position string) {
	m.t.Helper()
	for range n {
		m.enqueue(&pb.NewTask{Queue: "q"})
	}
	list, err := m.tasks.ListTasks(m.ctx(), &pb.ListTasksRequest{})
	m.check(err)
	return list.GetPosition()
}

func beforeMarks(n *raftfsm.Config, _ *Config) { n.SupportedLevel = task.LevelClockIDs - 1 }

func TestPositionOfAnotherHistoryIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		options     []memberOption
		tasks       int
		startsEmpty bool
	}{
		"another cluster":                {tasks: 10, startsEmpty: true},
		"another cluster without events": {startsEmpty: true},
		"an older cluster":               {options: []memberOption{beforeMarks}, tasks: 10, startsEmpty: true},
		"a rollback":                     {tasks: 10},
		"a rollback of an older cluster": {options: []memberOption{beforeMarks}, tasks: 10},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				dir, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
				m := startIn(t, dir, c.options...)
				m.stop()
				if !c.startsEmpty {
					m.check(os.CopyFS(other, os.DirFS(dir)))
				}
				m = startIn(t, dir, c.options...)
				position := m.enqueueSingly(c.tasks)
				m.stop()
				time.Sleep(time.Millisecond)
				m = startIn(t, other)
				m.enqueueSingly(20)
				if got := fault.Reason(m.watchRefused(&pb.WatchRequest{After: position})); got != "position_lost" {
					t.Errorf("got the reason %q, want position_lost", got)
				}
			})
		})
	}
}

func TestPositionSurvivesAnUpgradeAndRestarts(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := startIn(t, dir, beforeMarks)
		position := m.enqueueSingly(3)
		for _, restarts := range []int{1, 1, 3} {
			for range restarts {
				m.stop()
				time.Sleep(time.Second)
				m = startIn(t, dir)
			}
			id := m.enqueue(&pb.NewTask{Queue: "q"})[0]
			event := m.watch(&pb.WatchRequest{After: position}).take(1)[0]
			if event.GetTaskId() != id {
				t.Fatalf("got %v, want the event of task %s", event, id)
			}
			position = event.GetPosition()
		}
	})
}
