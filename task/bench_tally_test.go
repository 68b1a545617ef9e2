package task_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// BenchmarkTally measures what the tally adds to a task's enqueue, lease and completion, with 20 interleaved kinds. Two machines take
// turns, and the lower quartile is reported, so that other load affects both alike.
func BenchmarkTally(b *testing.B) {
	g, sides := &group{clock: start}, [2]*task.Machine{task.NewMachine(), task.NewMachine()}
	sides[1].KeepEvents(0, 0)
	for _, m := range sides {
		apply(b, m, g, &task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	}
	enqueue := enqueueMany().(*task.Enqueue)
	for i := range enqueue.Tasks {
		enqueue.Tasks[i].Kind = fmt.Sprint("kind", i%20)
	}
	var took [2][]time.Duration
	for n := 0; b.Loop(); n++ {
		m, begin, finish := sides[n%2], time.Now(), &task.Finish{}
		for _, l := range apply(b, m, g, enqueue, &task.Lease{Session: 1, Max: perEntry})[1].Leased {
			finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Session: 1})
		}
		apply(b, m, g, finish)
		took[n%2] = append(took[n%2], time.Since(begin))
		if n%100 < 2 {
			save(m)
			m.TakeTally()
		}
	}
	for i, name := range []string{"without-ns/task", "with-ns/task"} {
		if slices.Sort(took[i]); len(took[i]) > 0 {
			b.ReportMetric(float64(took[i][len(took[i])/4])/perEntry, name)
		}
	}
}
