package task_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// perEntry is the number of tasks per entry, as in group commit under load.
const perEntry = 100

// payload has the size that the results in bench/README.md assume.
var payload = make([]byte, 200)

// loaded returns a machine with the given number of pending tasks.
func loaded(b *testing.B, pending int) (*task.Machine, *group) {
	b.Helper()
	m, g := task.NewMachine(), &group{clock: start}
	m.KeepEvents(1<<18, 0) // as a server does
	apply(b, m, g, &task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	for n := 0; n < pending; n += perEntry {
		apply(b, m, g, enqueueMany())
	}
	return m, g
}

func enqueueMany() task.Command {
	c := &task.Enqueue{Tasks: make([]task.NewTask, perEntry)}
	for i := range c.Tasks {
		c.Tasks[i] = task.NewTask{Queue: "q", Kind: "send", Payload: payload, Priority: 5}
	}
	return c
}

func apply(b *testing.B, m *task.Machine, g *group, commands ...task.Command) []task.Result {
	b.Helper()
	_, entry := g.encode(commands)
	results, _, err := m.Apply(1, entry, true)
	if err != nil {
		b.Fatal(err)
	}
	return results
}

// save commits a checkpoint without writing it, so that finished tasks leave memory.
func save(m *task.Machine) {
	m.Freeze()
	for !m.Capture(512) {
	}
	m.Frozen()
	m.Committed(64 << 20)
}

var backlogs = []int{10_000, 1_000_000}

// BenchmarkEnqueue measures the time per task of a batched enqueue.
func BenchmarkEnqueue(b *testing.B) {
	m, g := loaded(b, 0)
	_, entry := g.encode([]task.Command{enqueueMany()})
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		if n%perEntry != 0 {
			continue
		}
		if _, _, err := m.Apply(1, entry, true); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkDelayed measures the time per task to enqueue it with a delay of some minutes, make it pending and cancel it, while 100,000
// tasks are scheduled.
func BenchmarkDelayed(b *testing.B) {
	m, g := loaded(b, 0)
	delay := task.Duration(1)
	for n := 0; b.Loop(); n++ {
		if n%perEntry != 0 {
			continue
		}
		c := enqueueMany().(*task.Enqueue)
		for i := range c.Tasks {
			delay = delay * 48_271 % 2_147_483_647 // a simple generator: Park and Miller, 1988
			c.Tasks[i].Delay = delay % (200 * second)
		}
		g.clock += second / 10
		cancel := &task.Cancel{}
		for _, item := range apply(b, m, g, c, &task.Tick{})[0].Items {
			cancel.IDs = append(cancel.IDs, item.ID-min(item.ID, 100_000))
		}
		apply(b, m, g, cancel)
		if n%(500*perEntry) == 0 {
			save(m)
		}
	}
}

// BenchmarkLeaseComplete measures the time per task of batched leases and completions. Completed tasks are replaced to keep the backlog
// constant.
func BenchmarkLeaseComplete(b *testing.B) {
	for _, pending := range backlogs {
		b.Run(fmt.Sprintf("pending=%d", pending), func(b *testing.B) {
			m, g := loaded(b, pending)
			save(m)
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if n%perEntry != 0 {
					continue
				}
				leased := apply(b, m, g, &task.Lease{Session: 1, Max: perEntry})[0].Leased
				finish := &task.Finish{Outcomes: make([]task.Outcome, len(leased))}
				for i, l := range leased {
					finish.Outcomes[i] = task.Outcome{ID: l.ID, Token: l.Token, Session: 1}
				}
				apply(b, m, g, finish, enqueueMany())
				if n%(500*perEntry) == 0 {
					b.StopTimer()
					save(m)
					b.StartTimer()
				}
			}
		})
	}
}

// BenchmarkCheckpoint measures the time per task of a checkpoint after 10,000 enqueues.
func BenchmarkCheckpoint(b *testing.B) {
	const changed = 10_000
	m, g := loaded(b, 0)
	for n := 0; b.Loop(); n++ {
		if n%changed != 0 {
			continue
		}
		b.StopTimer()
		for range changed / perEntry {
			apply(b, m, g, enqueueMany())
		}
		b.StartTimer()
		save(m)
	}
}

// BenchmarkMemory reports the memory of a pending task, excluding its payload. In the "dropped" case, the payload is only on disk.
func BenchmarkMemory(b *testing.B) {
	for _, dropped := range []bool{false, true} {
		b.Run(fmt.Sprintf("dropped=%v", dropped), func(b *testing.B) {
			const pending = 1_000_000
			for b.Loop() {
				var before, after runtime.MemStats
				m, g := loaded(b, 0)
				runtime.GC()
				runtime.ReadMemStats(&before)
				for n := 0; n < pending; n += perEntry {
					apply(b, m, g, enqueueMany())
				}
				held := len(payload)
				if dropped {
					m.Freeze()
					for !m.Capture(512) {
					}
					m.Frozen()
					m.Committed(0)
					held = 0
				}
				runtime.GC()
				runtime.ReadMemStats(&after)
				b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/pending-float64(held), "B/task")
				runtime.KeepAlive(m)
			}
		})
	}
}

// BenchmarkSetLimits changes a limit of one queue while another queue has many fair keys.
func BenchmarkSetLimits(b *testing.B) {
	for _, keys := range backlogs {
		b.Run(fmt.Sprintf("others=%d", keys), func(b *testing.B) {
			m, g := loaded(b, 0)
			apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel})
			for n := 0; n < keys; n += perEntry {
				c := enqueueMany().(*task.Enqueue)
				for i := range c.Tasks {
					c.Tasks[i].FairKey, c.Tasks[i].Payload = fmt.Sprint("key ", n+i), nil
				}
				apply(b, m, g, c)
			}
			for n := uint32(1); b.Loop(); n++ {
				apply(b, m, g, &task.SetQueue{Queue: "another", Fields: task.FieldMaxRunning, Settings: task.QueueSettings{MaxRunning: n}})
			}
		})
	}
}

// BenchmarkKeys measures a lease and completion with a constant backlog of a million tasks, spread over fair keys or singleton keys, with
// and without per-key limits.
func BenchmarkKeys(b *testing.B) {
	for _, c := range []struct {
		name     string
		keys     int
		newTask  func(key string) task.NewTask
		settings task.QueueSettings
		fields   task.SettingsField
	}{
		{"fair", 10_000, fairTask, task.QueueSettings{}, 0},
		{"limited", 10_000, fairTask, task.QueueSettings{KeyMaxRunning: 1, KeyRate: task.Rate{Tasks: 1, Per: second}}, task.FieldKeyMaxRunning | task.FieldKeyRate},
		{"singleton", 10_000, func(key string) task.NewTask {
			return task.NewTask{Queue: "q", Kind: "send", Payload: payload, Priority: 5, SingletonKey: key}
		}, task.QueueSettings{}, 0},
	} {
		b.Run(fmt.Sprintf("%s/keys=%d", c.name, c.keys), func(b *testing.B) {
			m, g := loaded(b, 0)
			apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, &task.SetQueue{Queue: "q", Fields: c.fields, Settings: c.settings})
			next := 0
			fill := func() task.Command {
				e := &task.Enqueue{Tasks: make([]task.NewTask, perEntry)}
				for i := range e.Tasks {
					e.Tasks[i] = c.newTask(fmt.Sprintf("key-%d", next%c.keys))
					next++
				}
				return e
			}
			for range 1_000_000 / perEntry {
				apply(b, m, g, fill())
			}
			save(m)
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if n%perEntry != 0 {
					continue
				}
				g.clock += second / 50
				leased := apply(b, m, g, &task.Lease{Session: 1, Max: perEntry})[0].Leased
				if len(leased) != perEntry {
					b.Fatalf("leased %d of %d", len(leased), perEntry)
				}
				finish := &task.Finish{Outcomes: make([]task.Outcome, len(leased))}
				for i, l := range leased {
					finish.Outcomes[i] = task.Outcome{ID: l.ID, Token: l.Token, Session: 1}
				}
				apply(b, m, g, finish, fill())
				if n%(500*perEntry) == 0 {
					b.StopTimer()
					save(m)
					b.StartTimer()
				}
			}
		})
	}
}

func fairTask(key string) task.NewTask {
	return task.NewTask{Queue: "q", Kind: "send", Payload: payload, Priority: 5, FairKey: key}
}

// BenchmarkBatchOfMillion measures the overhead of a batch by comparing the enqueue, lease and completion of a task in a batch of a million
// with those of a plain task.
func BenchmarkBatchOfMillion(b *testing.B) {
	for _, member := range []bool{false, true} {
		name := "plain"
		if member {
			name = "member"
		}
		b.Run(name, func(b *testing.B) {
			m, g := loaded(b, 0)
			c := enqueueMany()
			if member {
				id := apply(b, m, g, &task.RaiseFeatureLevel{Level: 3}, &task.CreateBatch{})[1].Items[0].ID
				for i := range c.(*task.Enqueue).Tasks {
					c.(*task.Enqueue).Tasks[i].Batch = id
				}
			}
			for range 1_000_000 / perEntry {
				apply(b, m, g, c)
			}
			save(m)
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if n%perEntry != 0 {
					continue
				}
				leased := apply(b, m, g, &task.Lease{Session: 1, Max: perEntry})[0].Leased
				finish := &task.Finish{Outcomes: make([]task.Outcome, len(leased))}
				for i, l := range leased {
					finish.Outcomes[i] = task.Outcome{ID: l.ID, Token: l.Token, Session: 1}
				}
				apply(b, m, g, finish, c)
				if n%(500*perEntry) == 0 {
					b.StopTimer()
					save(m)
					b.StartTimer()
				}
			}
		})
	}
}

// BenchmarkEvents measures a task's enqueue, lease and completion with and without the event buffer. The two cases alternate, so that other
// load affects both equally. It reports the lower quartile of each, in nanoseconds per task.
func BenchmarkEvents(b *testing.B) {
	names := [2]string{"none-ns/task", "kept-ns/task"}
	var took [2][]time.Duration
	var sides [2]*task.Machine
	g := &group{clock: start}
	for i := range sides {
		sides[i] = task.NewMachine()
		sides[i].KeepEvents(i<<18, 0)
		apply(b, sides[i], g, &task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	}
	entry := func(m *task.Machine, c task.Command) (time.Duration, []task.Result) {
		_, e := g.encode([]task.Command{c})
		m.BeginEntry(g.entries)
		begin := time.Now()
		results, _, err := m.Apply(1, e, true)
		if err != nil {
			b.Fatal(err)
		}
		return time.Since(begin), results
	}
	for n := 0; b.Loop(); n++ {
		i := n % 2
		m := sides[i]
		enqueued, _ := entry(m, enqueueMany())
		leased, results := entry(m, &task.Lease{Session: 1, Max: perEntry})
		finish := &task.Finish{}
		for _, l := range results[0].Leased {
			finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Session: 1})
		}
		finished, _ := entry(m, finish)
		took[i] = append(took[i], enqueued+leased+finished)
		if n%500 < 2 {
			save(m)
		}
	}
	for i, name := range names {
		warm := took[i][len(took[i])/3:] // the ring has been filled once by then
		if slices.Sort(warm); len(warm) > 0 {
			b.ReportMetric(float64(warm[len(warm)/4])/perEntry, name)
		}
	}
}
