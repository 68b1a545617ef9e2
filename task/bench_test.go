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

// BenchmarkBurst measures the time to make a million tasks pending that come due at once.
func BenchmarkBurst(b *testing.B) {
	for _, queues := range []int{1, 1000} {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				m, g := loaded(b, 0)
				apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel})
				for n := range 1_000_000 / perEntry {
					c := enqueueMany().(*task.Enqueue)
					for i := range c.Tasks {
						c.Tasks[i].Queue = fmt.Sprint("q", n*perEntry*queues/1_000_000)
						c.Tasks[i].Delay = second
					}
					apply(b, m, g, c)
				}
				save(m)
				g.clock += second
				b.StartTimer()

				for range 1_000_000/maxTransitions + 1 {
					apply(b, m, g, &task.Tick{})
				}
			}
		})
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
		{"fair", 100_000, fairTask, task.QueueSettings{}, 0},
		{"time", 1_000, fairTask, task.QueueSettings{Fairness: task.FairnessTime}, task.FieldFairness},
		{"time", 10_000, fairTask, task.QueueSettings{Fairness: task.FairnessTime}, task.FieldFairness},
		{"time", 100_000, fairTask, task.QueueSettings{Fairness: task.FairnessTime}, task.FieldFairness},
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

// BenchmarkFanOut measures the time per child to unblock 100,000 children of one parent.
func BenchmarkFanOut(b *testing.B) {
	const children = 100_000
	for b.Loop() {
		b.StopTimer()
		m, g := loaded(b, 0)
		apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}})
		for n := 0; n < children; n += perEntry {
			c := enqueueMany().(*task.Enqueue)
			for i := range c.Tasks {
				c.Tasks[i].DependsOn = []task.ID{1}
			}
			apply(b, m, g, c)
		}
		lease := apply(b, m, g, &task.Lease{Session: 1, Max: 1})
		done := &task.Finish{Outcomes: []task.Outcome{{ID: 1, Token: lease[0].Items[0].Other, Data: make([]byte, 64<<10)}}}
		b.StartTimer()
		apply(b, m, g, done)
		for ticks := 0; ; ticks++ {
			if at, due := m.View().NextTimer(); !due || at > m.View().Now() || ticks > children {
				break
			}
			apply(b, m, g, &task.Tick{})
		}
		if q, _ := m.View().Queue("q"); q.Live[task.Pending] != children {
			b.Fatalf("%d children are pending", q.Live[task.Pending])
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/children, "ns/child")
}

// BenchmarkGraph measures the time per task to enqueue and run a graph of 1,000 tasks. In "chain", each task waits for the previous one. In
// "fan", all wait for the first.
func BenchmarkGraph(b *testing.B) {
	for _, shape := range []string{"chain", "fan"} {
		c := &task.EnqueueGraph{Name: "bench"}
		for i := range task.MaxGraphTasks {
			n := task.NewTask{Queue: "q", Kind: "step", Ref: fmt.Sprintf("step-%d", i), Payload: payload}
			if i > 0 && shape == "chain" {
				n.Edges = []task.Edge{{Member: uint32(i)}}
			} else if i > 0 {
				n.Edges = []task.Edge{{Member: 1}}
			}
			c.Tasks = append(c.Tasks, n)
		}
		b.Run(shape+"/accept", func(b *testing.B) {
			m, g := loaded(b, 0)
			for n := 0; b.Loop(); n++ {
				apply(b, m, g, c)
				if n%50 == 49 {
					b.StopTimer()
					m, g = loaded(b, 0)
					b.StartTimer()
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/task.MaxGraphTasks, "ns/task")
		})
		b.Run(shape+"/run", func(b *testing.B) {
			for b.Loop() {
				m, g := loaded(b, 0)
				apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, c)
				for m.View().LiveTasks() > 0 {
					runOnce(b, m, g)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/task.MaxGraphTasks, "ns/task")
		})
	}
}

// runOnce leases and completes the pending tasks, and applies a Tick to unblock their children.
func runOnce(b *testing.B, m *task.Machine, g *group) {
	b.Helper()
	done := &task.Finish{}
	for _, it := range apply(b, m, g, &task.Lease{Session: 1, Max: task.MaxGraphTasks})[0].Items {
		done.Outcomes = append(done.Outcomes, task.Outcome{ID: it.ID, Token: it.Other, Data: []byte("done")})
	}
	apply(b, m, g, done, &task.Tick{})
}

// fireTicks is the number of ticks per command, as the leader proposes them.
const fireTicks = 500

// scheduled returns a machine with n schedules, spread over up to ten queues.
func scheduled(b *testing.B, n int) (*task.Machine, *group) {
	b.Helper()
	m, g := task.NewMachine(), &group{clock: start}
	for i := 0; i < n; i += perEntry {
		var puts []task.Command
		for k := i; k < i+perEntry; k++ {
			puts = append(puts, benchSchedule(k))
		}
		apply(b, m, g, puts...)
	}
	return m, g
}

func benchSchedule(i int) *task.PutSchedule {
	return &task.PutSchedule{
		Name: fmt.Sprintf("customer-%06d", i), Spec: task.ScheduleSpec{Expression: "30 2 * * *", TimeZone: "Europe/Berlin"},
		Policy:   task.SchedulePolicy{Overlap: task.OverlapAllow, Grace: 60 * second},
		Template: task.NewTask{Queue: fmt.Sprint("q", i%10), Kind: "report", Payload: payload, Priority: 5},
		Next:     start, Due: start,
	}
}

// fireAll fires the next tick of every schedule.
func fireAll(b *testing.B, m *task.Machine, g *group) {
	for {
		due := m.View().DueSchedules(g.clock, fireTicks)
		if len(due) == 0 {
			return
		}
		c := &task.FireSchedules{}
		for _, d := range due {
			c.Ticks = append(c.Ticks, task.ScheduleTick{
				Schedule: d.Name, Revision: d.Revision, Nominal: d.Nominal, Next: d.Nominal + hour, Due: d.Nominal + hour,
			})
		}
		apply(b, m, g, c)
	}
}

// BenchmarkPutSchedule measures the time per PutSchedule in a batched entry, with 100,000 existing schedules.
func BenchmarkPutSchedule(b *testing.B) {
	m, g := scheduled(b, task.MaxSchedules)
	puts := make([]task.Command, perEntry)
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		puts[n%perEntry] = benchSchedule(n % task.MaxSchedules)
		if n%perEntry == perEntry-1 {
			apply(b, m, g, puts...)
		}
	}
}

// BenchmarkFireSchedules measures the time per tick to find and fire 100,000 due schedules. Their tasks are cancelled between rounds.
func BenchmarkFireSchedules(b *testing.B) {
	m, g := scheduled(b, task.MaxSchedules)
	save(m)
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		if n%task.MaxSchedules != 0 {
			continue
		}
		fireAll(b, m, g)
		b.StopTimer()
		g.clock += hour
		for q := range 10 {
			apply(b, m, g, &task.PurgeQueue{Queue: fmt.Sprint("q", q)})
		}
		for m.View().LiveTasks() > 0 {
			apply(b, m, g, &task.Tick{})
		}
		save(m)
		b.StartTimer()
	}
}

// BenchmarkScheduleMemory reports the memory of a schedule with a 200-byte payload, with an empty and with a full ledger.
func BenchmarkScheduleMemory(b *testing.B) {
	const n = 20_000
	for _, ticks := range []int{0, 120} {
		b.Run(fmt.Sprintf("ticks=%d", ticks), func(b *testing.B) {
			for b.Loop() {
				var before, after runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&before)
				m, g := scheduled(b, n)
				for range ticks {
					g.clock += hour
					fireAll(b, m, g)
					for q := range 10 {
						apply(b, m, g, &task.PurgeQueue{Queue: fmt.Sprint("q", q)})
					}
					for m.View().LiveTasks() > 0 {
						apply(b, m, g, &task.Tick{})
					}
					save(m)
				}
				save(m)
				save(m)
				runtime.GC()
				runtime.ReadMemStats(&after)
				b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/n, "B/schedule")
				runtime.KeepAlive(m)
			}
		})
	}
}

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
