package task_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestMatchQueue(t *testing.T) {
	for pattern, names := range map[string][2]string{ // matching and non-matching names
		"mail":        {"mail", "mails mai"},
		"*":           {"a tenant-1", ""},
		"tenant-*":    {"tenant- tenant-1 tenant-a-b", "tenant my-tenant-1"},
		"*-eu":        {"a-eu -eu -eu-eu", "eu -eux"},
		"a*b*c":       {"abc a1b2c aabbcc abbc", "ab ac acb abcd"},
		"ab*ba":       {"abba ab-ba", "aba"},
		"t*-eu-*":     {"t1-eu-5 t-eu-", "t1-us-5 x-eu-1"},
		"tenant-**-x": {"tenant-1-x", "tenant-x"},
	} {
		for i, list := range names {
			for _, name := range strings.Fields(list) {
				if got := task.MatchQueue(pattern, name); got != (i == 0) {
					t.Errorf("%q and %q: %v", pattern, name, got)
				}
			}
		}
	}
}

// leased gives a session n leases, and returns their queues.
func (d *direct) leased(session uint64, n int) (queues []string) {
	for _, l := range d.do(&task.Lease{Session: session, Max: uint32(n)})[0].Leased {
		queues = append(queues, l.Queue)
	}
	return queues
}

// TestQueuePatterns checks that a session serves all queues of a pattern, including new ones. The queues must take turns, share the
// pattern's weight and each respect the session's limit.
func TestQueuePatterns(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	open := func(queues ...task.QueueWeight) uint64 {
		return uint64(d.do(&task.OpenSession{Worker: "w", Queues: queues})[0].Items[0].ID)
	}
	w := open(task.QueueWeight{Queue: "mail", Weight: 2}, task.QueueWeight{Queue: "tenant-*", Weight: 1})
	for _, q := range []string{"tenant-1", "tenant-2", "tenant-3", "other", "mail"} {
		for range 6 {
			d.enqueue(1, task.NewTask{Queue: q, Kind: "k"})
		}
	}
	got := d.leased(w, 9)
	if want := strings.Fields("mail tenant-1 mail mail tenant-2 mail mail tenant-3 mail"); !slices.Equal(got, want) {
		t.Errorf("leased from %v, want %v", got, want)
	}
	d.reload()
	if got, want := d.leased(w, 4), strings.Fields("tenant-1 tenant-2 tenant-3 tenant-1"); !slices.Equal(got, want) {
		t.Errorf("after a restart it leased from %v, want %v", got, want)
	}
	limited := open(task.QueueWeight{Queue: "tenant-*", Weight: 1, MaxRunning: 1}, task.QueueWeight{Queue: "tenant-2", Weight: 1, MaxRunning: 2})
	got = d.leased(limited, 100)
	if slices.Sort(got); !slices.Equal(got, strings.Fields("tenant-1 tenant-2 tenant-2 tenant-3")) {
		t.Errorf("a worker that takes one task of each tenant, and two of one, has %v", got)
	}
}

// TestLeaseSkipsIneligibleQueues checks that a Lease examines each queue without eligible tasks once per command, not once per task,
// because applying the command blocks every member.
func TestLeaseSkipsIneligibleQueues(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	c := &task.Enqueue{}
	for i := range 5_000 {
		c.Tasks = append(c.Tasks, task.NewTask{Queue: fmt.Sprint("tenant-", i), Kind: "other"})
	}
	d.do(c)
	d.enqueue(2_000, task.NewTask{Queue: "tenant-x", Kind: "k"})
	open := &task.OpenSession{Worker: "w", Kinds: []string{"k"}, Queues: []task.QueueWeight{{Queue: "tenant-*", Weight: 1}}}
	w := uint64(d.do(open)[0].Items[0].ID)
	if got := len(d.leased(w, 400)); got != 400 {
		t.Fatalf("%d of 400 tasks were leased, want 400", got)
	}
	if n := d.machine().LeaseCandidates(); n != 1 {
		t.Errorf("%d queues are examined per task, although only one has eligible tasks, want 1", n)
	}
}

// TestPatternIsLiteralBelowItsLevel checks that below levelQueuePatterns, a pattern is treated as the name of a nonexistent queue, as older
// versions treat it.
func TestPatternIsLiteralBelowItsLevel(t *testing.T) {
	open := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "*", Weight: 1, MaxRunning: 1}}}
	atLevels(t, func(d *direct, corrected bool) {
		d.enqueue(2, task.NewTask{Queue: "q", Kind: "k"})
		w := uint64(d.do(open)[0].Items[0].ID)
		if got := len(d.leased(w, 2)); got != map[bool]int{false: 0, true: 1}[corrected] {
			t.Errorf("leased %d tasks", got)
		}
	})
}

// BenchmarkLeaseByPattern measures the time per task to enqueue, lease and complete tasks that are spread over some of 10,000 queues. Idle
// queues should cost nothing, and queues at their limit one check.
func BenchmarkLeaseByPattern(b *testing.B) {
	for _, full := range []int{0, 5_000} {
		b.Run(fmt.Sprintf("full=%d", full), func(b *testing.B) {
			m, g := task.NewMachine(), &group{clock: start}
			m.KeepEvents(1<<18, 0)
			apply(b, m, g, &task.RaiseFeatureLevel{Level: task.LevelCorrected},
				&task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "tenant-*", Weight: 1}}})
			name := func(i int) string { return fmt.Sprintf("tenant-%d", i) }
			for i := range 9_900 {
				set := &task.SetQueue{Queue: name(i), Fields: task.FieldMaxRunning, Settings: task.QueueSettings{MaxRunning: 1}}
				apply(b, m, g, set)
				if i < full {
					apply(b, m, g, &task.Enqueue{Tasks: []task.NewTask{{Queue: name(i), Kind: "k"}, {Queue: name(i), Kind: "k"}}})
				}
			}
			for i := range 2 {
				open := &task.OpenSession{Worker: "w2", Queues: []task.QueueWeight{{Queue: "*", Weight: 1}}}
				apply(b, m, g, open, &task.Lease{Session: uint64(2 + i), Max: uint32(full)}) // up to 4,096
			}
			queue := full
			for b.Loop() {
				c := &task.Enqueue{Tasks: make([]task.NewTask, perEntry)}
				for i := range c.Tasks {
					queue = max(full, (queue+97)%9_900)
					c.Tasks[i] = task.NewTask{Queue: name(queue), Kind: "k", Payload: payload}
				}
				rs := apply(b, m, g, c, &task.Lease{Session: 1, Max: perEntry})
				f := &task.Finish{}
				for _, l := range rs[1].Leased {
					f.Outcomes = append(f.Outcomes, task.Outcome{ID: l.ID, Token: l.Token})
				}
				apply(b, m, g, f)
				save(m)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*perEntry), "ns/task")
		})
	}
}
