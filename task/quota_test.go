package task_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func newWithQuotas(t *testing.T) *direct {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelQuotas})
	return d
}

func (d *direct) setQuota(pattern string, limits task.QuotaLimits) {
	d.do(task.PutQuota(pattern, limits, "", task.AnyRevision))
}

func (d *direct) quotaUse(pattern string) task.QuotaUse {
	quota, _ := d.view().Quota(pattern)
	return quota.Use
}

func TestQuotaLimitsSurviveARestart(t *testing.T) {
	d, random := newWithQuotas(t), rand.New(rand.NewPCG(1, 2))
	amount := func() uint64 { return random.Uint64() >> random.IntN(65) }
	for i := range 50 {
		want := task.QuotaLimits{
			MemoryBytes: amount(), PayloadBytes: amount(), HistoryBytes: amount(), Queues: amount(), Schedules: amount(),
			Rate: task.Rate{Tasks: random.Uint32(), Per: random.Int64(), Burst: random.Uint32()},
		}
		pattern := fmt.Sprint(i%7, "*")
		d.setQuota(pattern, want)
		d.reload()
		if got, _ := d.view().Quota(pattern); got.Limits != want {
			t.Fatalf("got %+v, want %+v", got.Limits, want)
		}
	}
}

func TestRefusalsByQuotasRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for range 200 {
		fire := &task.FireSchedules{Ticks: make([]task.ScheduleTick, 1+random.IntN(4))}
		for i := range fire.Ticks {
			fire.Ticks[i] = task.ScheduleTick{Schedule: "s", Nominal: random.Int64(), OverQuota: random.IntN(3) == 0}
		}
		limit := &task.LimitErrorDetail{Detail: task.ErrorDetail(random.IntN(3)), Quota: random.Uint64() >> random.IntN(65)}
		_, got, err := task.ReadEntry(task.AppendCommand(task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1}), fire), limit))
		if want := []task.Command{fire, limit}; err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v and %v, want %+v and %+v", got, err, fire, limit)
		}
	}
}

func TestQuotaTrimsOnlyItsOwnOldestHistory(t *testing.T) {
	d := newWithQuotas(t)
	finish := func(queue string, n int) {
		for range n {
			d.clock += second
			d.do(&task.Cancel{IDs: []task.ID{d.add(task.NewTask{Queue: queue, Payload: make([]byte, 1000)})}})
		}
	}
	finish("b", 100)
	finish("a.old", 100)
	d.setQuota("a.*", task.QuotaLimits{HistoryBytes: 150_000})
	finish("a.new", 200)
	old, recent, other := d.queue("a.old").History, d.queue("a.new").History, d.queue("b").History
	if old.Bytes != 0 || recent.Bytes > 150_000 || recent.Bytes < 130_000 || other.First != 1 {
		t.Errorf("got the histories %+v, %+v and %+v, want none, nearly 150,000 bytes, and all", old, recent, other)
	}
	d.setQuota("a.*", task.QuotaLimits{HistoryBytes: 20_000})
	if got := d.quotaUse("a.*").HistoryBytes; got > 20_000 || got == 0 {
		t.Errorf("after lowering the limit: got %d bytes, want up to 20,000", got)
	}
	d.checkInvariants()
	d.reload()
}

// TestQuotaLimitsQueuesInApply covers the commands that create queues without the leader's check, or concurrently.
func TestQuotaLimitsQueuesInApply(t *testing.T) {
	d := newWithQuotas(t)
	d.setQuota("a.*", task.QuotaLimits{Queues: 2})
	d.add(task.NewTask{Queue: "a.1"})
	if got := d.do(&task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "a.2"}, {Queue: "a.3"}}})[0].Code; got != task.QuotaExceeded {
		t.Errorf("a workflow with two new queues: got %v, want QuotaExceeded", got)
	}
	next, imports := d.view().ImportMark()
	dead := task.ImportedTask{ID: 1000, NewTask: task.NewTask{Queue: "a.2"}, Origin: "a.3", State: task.DeadLetter, Reason: task.ReasonFailed}
	if got := d.do(&task.ImportTasks{Tasks: []task.ImportedTask{dead}, Next: next, Imports: imports})[0].Items[0].Code; got != task.QuotaExceeded {
		t.Errorf("an import with two new queues: got %v, want QuotaExceeded", got)
	}
	d.do(&task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "a.2"}, {Queue: "a.2"}, {Queue: "b"}}})
	d.reload()
	batch := d.created(&task.CreateBatch{Callbacks: [3]*task.NewTask{task.CallbackComplete: {Queue: "a.3"}}})
	d.do(&task.CloseBatch{ID: batch})
	if got := d.quotaUse("a.*").Queues; got != 2 {
		t.Errorf("got %d queues, want 2", got)
	}
	d.checkInvariants()
}

func TestDeletingAQueueFreesNoQuotaThatIsStillUsed(t *testing.T) {
	d := newWithQuotas(t)
	d.setQuota("a.*", task.QuotaLimits{MemoryBytes: 1 << 20})
	d.do(&task.SetQueue{Queue: "a.q", Fields: task.FieldDeadLetterQueue, Settings: task.QueueSettings{DeadLetterQueue: "shared"}})
	dead := d.add(task.NewTask{Queue: "a.q", TTL: second, Payload: []byte("abc"), UniqueKey: "k", UniqueWindow: 100 * second})
	d.clock += 2 * second
	d.do(&task.Tick{}, &task.DeleteQueue{Queue: "a.q"})
	var memory []uint64
	var parts []string
	for _, free := range []func(){
		func() {},
		func() { d.do(&task.Delete{IDs: []task.ID{dead}}) },
		func() { d.clock += 100 * second; d.do(&task.Tick{}) },
	} {
		free()
		use := d.quotaUse("a.*")
		if d.reload(); d.quotaUse("a.*") != use {
			t.Fatalf("after a restart: got %+v, want %+v", d.quotaUse("a.*"), use)
		}
		d.checkInvariants()
		memory = append(memory, use.MemoryBytes)
		quota, _ := d.view().Quota("a.*")
		for _, limit := range []task.QuotaError{quota.Describe(task.LimitPayloads), quota.Describe(task.LimitMemory)} {
			if len(limit.Parts()) == 1 {
				parts = append(parts, strings.Split(limit.Remedy(), ",")[0])
			}
		}
	}
	same(t, "remedies", parts, []string{"retry or delete dead letters", "wait until the windows of unique keys end"})
	if memory[0] <= memory[1] || memory[1] == 0 || memory[2] != 0 {
		t.Errorf("memory with a dead letter and a window, with the window, and with neither: got %d, want it to fall to 0", memory)
	}
}

// TestQuotasApplyAlikeAfterRestarts compares a member that restarts after each entry with one that does not, under overlapping tiny limits.
func TestQuotasApplyAlikeAfterRestarts(t *testing.T) {
	steady, restarted, random := newWithQuotas(t), newWithQuotas(t), rand.New(rand.NewPCG(3, 4))
	for i := range 600 {
		queue, pattern := fmt.Sprintf("%c.%d", 'a'+random.IntN(2), random.IntN(4)), []string{"*", "a.*", "*.1"}[random.IntN(3)]
		next, _ := steady.view().ImportMark()
		cs := []task.Command{
			&task.Enqueue{Tasks: []task.NewTask{{Queue: queue, Payload: make([]byte, random.IntN(300))}}}, &task.Cancel{IDs: []task.ID{next}},
		}
		switch random.IntN(20) {
		case 0:
			cs = append(cs, task.PutQuota(pattern, task.QuotaLimits{HistoryBytes: random.Uint64N(3000), Queues: random.Uint64N(8)}, "", 0))
		case 1:
			cs = append(cs, &task.DeleteDocument{Space: task.SpaceQuota, Name: pattern})
		case 2, 3:
			cs = append(cs, &task.DeleteQueue{Queue: queue})
		case 4:
			cs = append(cs, &task.SetQueue{Queue: queue, Fields: task.FieldRetentionAge, Settings: task.QueueSettings{RetentionAge: 20 * second}})
		}
		for _, d := range []*direct{steady, restarted} {
			d.clock += second
			d.do(append(cs, &task.Tick{})...)
			d.checkInvariants()
		}
		if restarted.reload(); steady.machine().Hash() != restarted.machine().Hash() {
			t.Fatalf("the members differ after entry %d", i)
		}
	}
}

func TestPatternsOverlap(t *testing.T) {
	names, patterns := []string{""}, []string{""}
	for i := 0; len(names[i]) < 6; i++ {
		names = append(names, names[i]+"a", names[i]+"b")
	}
	for i := 0; len(patterns[i]) < 3; i++ {
		patterns = append(patterns, patterns[i]+"a", patterns[i]+"b", patterns[i]+"*")
	}
	for _, a := range patterns {
		for _, b := range patterns {
			want := slices.ContainsFunc(names, func(name string) bool { return task.MatchQueue(a, name) && task.MatchQueue(b, name) })
			if got := task.PatternsOverlap(a, b); got != want {
				t.Errorf("%q and %q: got %v, want %v", a, b, got, want)
			}
		}
	}
}

// BenchmarkQuotas measures the time per task to find its needs, enqueue, lease and complete it. One of the quotas covers its queue.
func BenchmarkQuotas(b *testing.B) {
	for _, quotas := range []int{0, 1, task.MaxQuotas} {
		b.Run(fmt.Sprintf("quotas=%d", quotas), func(b *testing.B) {
			m, g := loaded(b, 10_000)
			apply(b, m, g, &task.RaiseFeatureLevel{Level: task.LevelQuotas})
			for i := range quotas {
				pattern := "*"
				if i > 0 {
					pattern = fmt.Sprintf("team%d.*", i)
				}
				apply(b, m, g, task.PutQuota(pattern, task.QuotaLimits{MemoryBytes: 1 << 30, HistoryBytes: 64 << 20}, "", task.AnyRevision))
			}
			for n := 0; b.Loop(); n++ {
				if n%perEntry != 0 {
					continue
				}
				finish, enqueue := &task.Finish{}, enqueueMany()
				for _, l := range apply(b, m, g, &task.Lease{Session: 1, Max: perEntry})[0].Leased {
					finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Session: 1})
				}
				if m.View().Metered() {
					m.View().QuotaNeeds(enqueue, func(*task.QuotaNeed) {})
				}
				if apply(b, m, g, finish, enqueue); n%(500*perEntry) == 0 {
					b.StopTimer()
					save(m)
					b.StartTimer()
				}
			}
		})
	}
}

func newWithDelays(t *testing.T) *direct {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelQuotaDelays})
	return d
}

// TestDelayedAttemptDoesNotCount reloads the state before the attempt ends, so it relies on nothing that only one leader knows.
func TestDelayedAttemptDoesNotCount(t *testing.T) {
	for name, c := range map[string]struct {
		delays []task.FollowUpDelay
		want   task.State
	}{
		"refused":             {[]task.FollowUpDelay{task.FollowUpRefused}, task.Scheduled},
		"waits":               {[]task.FollowUpDelay{task.FollowUpWaits}, task.Scheduled},
		"added after waiting": {[]task.FollowUpDelay{task.FollowUpWaits, task.NotDelayed}, task.DeadLetter},
		"added another":       {[]task.FollowUpDelay{task.FollowUpRefused, task.NotDelayed}, task.Scheduled},
	} {
		for _, timesOut := range []bool{false, true} {
			d := newWithDelays(t)
			end := func(id task.ID) {
				if timesOut {
					d.clock += hour
					d.do(&task.Tick{})
				} else {
					d.end(id, task.OutcomeFail, 0)
				}
			}
			id := d.running(task.NewTask{Queue: "q", MaxAttempts: 1, Timeout: hour})
			for _, delay := range c.delays {
				d.do(&task.NoteDelay{Lease: task.LeaseRef{ID: id, Token: d.get(id).Token}, Delay: delay})
			}
			d.reload()
			if end(id); d.state(id) != c.want {
				t.Errorf("%s, timeout %v: got %v, want %v", name, timesOut, d.state(id), c.want)
			}
			if c.want == task.Scheduled {
				d.clock += 2 * second
				d.do(&task.Tick{}, &task.Lease{Session: d.session("q"), Max: 1})
				end(id)
				same(t, name+": state after the next attempt", d.state(id), task.DeadLetter)
			}
			d.checkInvariants()
		}
	}
}

func TestPauseKeepsDelayedTicks(t *testing.T) {
	const minute = 60 * second
	d := newWithDelays(t)
	d.put(task.SchedulePolicy{Overlap: task.OverlapAllow}, task.NewTask{Queue: "q"})
	at := func(minutes task.Time) task.Time { return start + minutes*minute }
	fire := func(overQuota bool) {
		s, _ := d.view().Schedule("s")
		d.clock = max(d.clock, s.Due)
		next := s.Next + minute
		d.do(&task.FireSchedules{Ticks: []task.ScheduleTick{
			{Schedule: "s", Revision: s.Revision, Nominal: s.Next, Next: next, Due: max(next, d.clock), OverQuota: overQuota},
		}})
	}
	for _, pause := range [][2]task.Time{{3, 6}, {8, 10}} {
		fire(true)
		d.clock = at(pause[0]) + second
		d.do(&task.SetSchedulePaused{Name: "s", Paused: true})
		d.reload()
		d.clock = at(pause[1]) + second
		d.do(&task.SetSchedulePaused{Name: "s", Next: at(pause[1] + 1)})
		d.reload()
	}
	var got []task.Time
	for range 7 {
		fire(false)
	}
	for _, e := range slices.Backward(d.ledger()) {
		same(t, "outcome", e.Outcome, task.TickFired)
		got = append(got, (e.Nominal-start)/minute)
	}
	if want := []task.Time{1, 2, 3, 7, 8, 11, 12}; !slices.Equal(got, want) {
		t.Errorf("got the ticks of the minutes %d, want %d", got, want)
	}
	if late := d.ledger()[6].Late; late < 9*minute {
		t.Errorf("the first tick is recorded as %d µs late, want the 9 minutes for which it was delayed", late)
	}
	d.checkInvariants()
}

func TestCallbackWaitsForAQuotaIndefinitely(t *testing.T) {
	d := newWithDelays(t)
	d.setQuota("a.*", task.QuotaLimits{Queues: 1})
	d.add(task.NewTask{Queue: "a.1"})
	d.do(&task.CloseBatch{ID: d.created(&task.CreateBatch{Callbacks: [3]*task.NewTask{task.CallbackComplete: {Queue: "a.2"}}})})
	for _, queues := range []uint64{1, 2} {
		d.setQuota("a.*", task.QuotaLimits{Queues: queues})
		d.clock += task.CallbackTTL
		d.do(&task.Tick{}, &task.Tick{})
	}
	same(t, "queues, with that of the callback", d.quotaUse("a.*").Queues, 2)
}
