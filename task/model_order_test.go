package task_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// carriedKeysLevel is the feature level from which a moved or imported task can keep holding its ordered key.
const carriedKeysLevel = 11

// keysInUse maps the singleton keys of pending and started tasks to their holders, or to 0.
type keysInUse map[modelKey]task.ID

func (m *model) keysInUse() keysInUse {
	keys := keysInUse{}
	for _, t := range m.liveWhere(func(t *modelTask) bool { return t.State == task.Pending || t.State == task.Running }) {
		keys[modelKey{t.QueueNumber, t.SingletonKey}] = 0
	}
	for _, t := range m.liveWhere(func(t *modelTask) bool { return t.holds }) {
		keys[modelKey{t.QueueNumber, t.SingletonKey}] = t.ID
	}
	return keys
}

// mayKeepHolding reports whether a task that has just arrived in its queue may hold its key, given the keys in use before the command.
func (m *model) mayKeepHolding(t *modelTask, before keysInUse) bool {
	key := modelKey{t.QueueNumber, t.SingletonKey}
	holder, used := before[key]
	return m.level >= carriedKeysLevel && (!used || holder == t.ID) && m.keysInUse()[key] == 0
}

func (r random) keyedTask() task.NewTask {
	return task.NewTask{
		Queue:        some(r, "queue", "q", "q", "r"),
		Priority:     some(r, "priority", uint8(5), 9),
		SingletonKey: some(r, "singleton", "one", "two"),
		Ordered:      some(r, "ordered", true, true, false),
	}
}

func (r random) enqueueKeyed() task.Command {
	return &task.Enqueue{Tasks: []task.NewTask{r.keyedTask(), r.keyedTask()}}
}

func (r random) importKeyed() task.Command {
	c := r.importTasks().(*task.ImportTasks)
	for i := range c.Tasks {
		c.Tasks[i].NewTask = r.keyedTask()
		c.Tasks[i].RunAt = r.m.now + 2*second
	}
	return c
}

// TestMovedKeysMatchTheModel moves and imports tasks with singleton keys between their attempts.
func TestMovedKeysMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		r := random{t, g.model}
		level := some(r, "level", task.SupportedLevel, task.SupportedLevel, carriedKeysLevel-1)
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: level}, &task.OpenSession{Queues: []task.QueueWeight{{Queue: "*", Weight: 1}}})
		for range r.number("rounds", 2, 8) {
			g.clock += second
			g.apply(t, 1, some(r, "arrive", r.enqueueKeyed, r.importKeyed, r.tick)(), &task.Lease{Session: 1, Max: 4})
			g.apply(t, 1, r.finish())
			g.apply(t, 1, some(r, "command", r.move, r.move, r.importKeyed, r.correct, r.retry, r.purge)())
			same(t, "problems", len(g.replicas[0].machine.Check(1)), 0)
			same(t, "save or load", some(r, "then", g.replicas[0].checkpoint, g.replicas[0].restart)(), nil)
		}
		g.check(t)
	})
}
