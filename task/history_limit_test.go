package task_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

func TestLongRetentionLiftsTheDefaultSize(t *testing.T) {
	const byDefault = 2 << 20
	for name, c := range map[string]struct {
		level    uint32
		settings task.QueueSettings
		limit    uint64
	}{
		"by default":       {14, task.QueueSettings{}, byDefault},
		"an hour":          {14, task.QueueSettings{RetentionAge: hour}, byDefault},
		"a day":            {14, task.QueueSettings{RetentionAge: day}, byDefault},
		"longer":           {14, task.QueueSettings{RetentionAge: day + 1}, 0},
		"with a size":      {14, task.QueueSettings{RetentionAge: 30 * day, RetentionBytes: 3 << 20}, 3 << 20},
		"longer, level 13": {13, task.QueueSettings{RetentionAge: 30 * day}, byDefault},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirectAt(t, c.level)
			d.machine().TightenHistoryBytes(byDefault)
			d.do(setRetention("q", c.settings))
			d.finishMembers(0, 20, 256<<10)
			same(t, "limit", d.view().HistoryLimit(&c.settings), c.limit)
			same(t, "everything is kept", d.queue("q").History.First == 1, c.limit == 0)

			// An operator frees space with a short retention.
			d.do(setRetention("q", task.QueueSettings{RetentionAge: hour}))
			same(t, "within the default limit again", d.queue("q").History.Bytes <= byDefault, true)
		})
	}
}

// TestHistoryLimitModel finishes tasks under a tiny default limit, while retentions and the level change and one replica restarts.
func TestHistoryLimitModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		g.model.smallHistory = true
		for _, r := range g.replicas {
			r.historyBytes = 100
			r.machine.TightenHistoryBytes(r.historyBytes)
		}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: rapid.SampledFrom([]uint32{13, 14}).Draw(t, "level")})
		g.apply(t, 1, setRetention("q", task.QueueSettings{RetentionAge: 2 * day}))
		for range 30 {
			r := random{t, g.model}
			g.clock += some(r, "time passes", 4*hour, 0, day)
			g.apply(t, 1, &task.Enqueue{Tasks: []task.NewTask{{Queue: some(r, "queue", "q", "r")}}})
			g.apply(t, 1, &task.Cancel{IDs: []task.ID{g.model.lastID}})
			g.check(t)
			g.apply(t, 1, some(r, "command", r.tick, r.setRetention, r.raiseLevel)())
			if r.number("restart", 0, 4) == 4 {
				tightGroup{g}.save(t)
				tightGroup{g}.restart(t)
			}
			g.check(t)
		}
	})
}
