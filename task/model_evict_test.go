package task_test

import (
	"maps"
	"slices"

	"github.com/rowlock/rowlock/task"
)

const (
	retryWindow   = 300 * second
	resultHoldAge = 14 * day
)

// evictFinished draws one of the two extremes, because the model doesn't estimate memory.
func (r random) evictFinished() task.Command {
	return &task.EvictFinished{KeepBytes: some(r, "bytes to keep", uint64(0), 0, 1<<64-1)}
}

func (m *model) evictFinished(c *task.EvictFinished) task.Result {
	if m.level >= task.LevelEviction && c.KeepBytes == 0 {
		m.workflows = slices.DeleteFunc(m.workflows, func(w *modelWorkflow) bool { return w.endedAt != 0 })
		maps.DeleteFunc(m.batches, func(_ task.ID, b *modelBatch) bool { return m.batchFinished(b) })
		maps.DeleteFunc(m.producers, func(_ uint64, p *modelProducer) bool { return p.seen+retryWindow <= m.now })
		m.requests = slices.DeleteFunc(m.requests, func(r *modelRequest) bool { return r.at+retryWindow <= m.now })
	}
	return task.Result{}
}

func (m *model) batchFinished(b *modelBatch) bool {
	return b.removalTime() != 0 && m.batchCounts(b).DeadLetter == 0
}

// followResults records the members and callback tasks of a batch that have just finished.
func (m *model) followResults(b *modelBatch) {
	for _, t := range b.members {
		if t.State.Finished() && !b.noted[t] {
			if b.noted[t] = true; m.level >= 5 {
				b.held = append(b.held, m.finished[t.ID])
			}
		}
	}
	before := len(b.awaited)
	if b.awaited = slices.DeleteFunc(b.awaited, func(t *modelTask) bool { return m.live[t.ID] != t }); len(b.awaited) < before {
		b.callbackFinishedAt = m.now
	}
}

// resultsDropped reports whether a member has left the history, and fails the test if the batch should have kept it there.
func (m *model) resultsDropped(t reporter, b *modelBatch) (dropped bool) {
	t.Helper()
	for _, f := range b.held {
		q := m.queues[f.QueueNumber-1]
		if f.HistorySequence >= q.History.First {
			continue
		}
		if !q.gone && !m.batchFinished(b) && m.now < f.FinishedAt+resultHoldAge {
			t.Fatalf("task %d left the history before batch %d had finished", f.ID, b.ID)
		}
		dropped = true
	}
	return dropped
}
