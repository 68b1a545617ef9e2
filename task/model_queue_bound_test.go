package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// queueCommand draws a command that adds or removes tasks, or creates or deletes a queue.
func (r random) queueCommand() task.Command {
	return []func() task.Command{
		r.enqueue, r.enqueue, r.enqueue, r.lease, r.finish, r.delete, r.delete, r.delete, r.deleteQueue, r.deleteQueue, r.setQueue, r.setMode, r.retry,
		r.move, r.purge, r.openSession, r.closeSession, r.importTasks, r.enqueueGraph, r.createBatch, r.closeBatch, r.cancel, r.tick,
		r.scheduleCommand, r.deleteFinished, r.unsetQueue, r.unsetQueue,
		r.setLimits, r.deadLetters, r.deadLetters, r.die, r.die, r.die,
	}[r.number("command", 0, 32)]()
}

// deadLetters draws a command that sets a dead letter queue.
func (r random) deadLetters() task.Command {
	return &task.SetQueue{
		Queue: some(r, "queue", queueNames...), Fields: task.FieldDeadLetterQueue,
		Settings: task.QueueSettings{DeadLetterQueue: some(r, "dead letter queue", queueNames...)},
	}
}

// die draws permanent failures for running tasks.
func (r random) die() task.Command {
	c := r.finish().(*task.Finish)
	for i := range c.Outcomes {
		c.Outcomes[i].Kind = task.OutcomeFailPermanent
	}
	return c
}

// unsetQueue draws a command that resets a queue's settings.
func (r random) unsetQueue() task.Command {
	return &task.SetQueue{Queue: some(r, "queue", queueNames...), Fields: 1<<16 - 1}
}

// TestQueueEvictionSurvivesRestarts saves and restarts replicas while queues are evicted, deleted and recreated. They must match a replica
// that never restarted, and only idle queues may be evicted.
func TestQueueEvictionSurvivesRestarts(t *testing.T) {
	unset := fmt.Sprint(task.QueueSettings{})
	checkOften(t, func(t *rapid.T) {
		g := tightGroup{newGroup(3)}
		most := rapid.IntRange(1, 3).Draw(t, "queues")
		for _, r := range g.replicas {
			r.queues = most
			r.tighten()
		}
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: task.SupportedLevel})
		// When each queue's history last grew. A Tick may drop a history that has expired, and then evict its queue.
		type growth struct {
			next uint64
			at   task.Time
		}
		grown := map[uint32]growth{}
		noteGrowth := func() {
			m := g.replicas[0].machine
			for _, q := range m.Queues("", 100) {
				if grown[q.Number].next != q.History.Next {
					grown[q.Number] = growth{q.History.Next, m.Now()}
				}
			}
		}
		entry := func(t *rapid.T) {
			r := random{t, g.model}
			g.clock += rapid.SampledFrom([]task.Duration{0, 0, second, 40 * second, day}).Draw(t, "clock goes on")
			c := r.queueCommand()
			before := g.replicas[0].machine.Queues("", 100)
			g.apply(t, terms[0], c)
			for _, q := range before {
				now, there := g.replicas[0].machine.Queue(q.Name)
				if there && now.Number == q.Number {
					continue
				}
				_, asked := c.(*task.DeleteQueue)
				_, ticked := c.(*task.Tick)
				expired := ticked && grown[q.Number].at+defaultRetentionAge <= g.replicas[0].machine.Now()
				kept := q.History.Bytes > 0 && !expired
				if asked && q.Live != [8]uint64{} || !asked && (q.Mode != task.QueueOpen || kept || fmt.Sprint(q.Settings) != unset) {
					t.Fatalf("%s: %+v is gone", show([]task.Command{c}), q)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"":              func(t *rapid.T) { g.check(t); noteGrowth() },
			"entry":         entry,
			"another entry": entry,
			"tick":          g.tick,
			"save":          g.save,
			"restart":       g.restart,
		})
	})
}
