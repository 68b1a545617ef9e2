package task_test

import (
	"runtime"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/task"
)

// BenchmarkHold measures the longest operation under the write lock while two million tasks with distinct fair or unique keys are enqueued.
// The operations are applying an entry, hashing and the steps of a checkpoint. It measures the thread's CPU time, including garbage
// collection, so that other load on the host does not count.
func BenchmarkHold(b *testing.B) {
	for name, key := range map[string]func(t *task.NewTask, key string){
		"plain":  func(*task.NewTask, string) {},
		"fair":   func(t *task.NewTask, key string) { t.FairKey = key },
		"unique": func(t *task.NewTask, key string) { t.UniqueKey = key },
	} {
		b.Run(name, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			longest := map[string]time.Duration{}
			hold := func(what string, step func()) {
				began := threadTime(b)
				step()
				longest[what] = max(longest[what], threadTime(b)-began)
			}
			for b.Loop() {
				m, g := loaded(b, 0)
				apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel})
				const tasks, perEntry, perCheckpoint = 2_000_000, 800, 400_000
				for n := 0; n < tasks; n += perEntry {
					c := &task.Enqueue{Tasks: make([]task.NewTask, perEntry)}
					for i := range c.Tasks {
						c.Tasks[i] = task.NewTask{Queue: "q", Kind: "send", Payload: payload, Priority: 5}
						key(&c.Tasks[i], strconv.Itoa(n+i))
					}
					_, entry := g.encode([]task.Command{c})
					hold("entry", func() {
						if _, _, err := m.Apply(1, entry, true); err != nil {
							b.Fatal(err)
						}
					})
					if n%perCheckpoint != 0 {
						continue
					}
					hold("hash", func() { m.Hash() })
					for done := false; !done; {
						hold("checkpoint", func() { done = m.Prepare(2048) })
					}
					hold("checkpoint", m.Freeze)
					for done := false; !done; {
						hold("checkpoint", func() { done = m.Capture(512) })
					}
					m.Frozen()
					for done := false; !done; {
						hold("checkpoint", func() { done = m.Shed(64<<20, 512) })
					}
					hold("checkpoint", func() { m.Committed(64 << 20) })
				}
			}
			for what, d := range longest {
				b.ReportMetric(float64(d)/1e6, "ms/"+what)
			}
		})
	}
}

// threadTime returns the CPU time that this thread has used.
func threadTime(b *testing.B) time.Duration {
	b.Helper()
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		b.Fatal(err)
	}
	return time.Duration(t.Nano())
}
