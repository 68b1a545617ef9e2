package task_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestCountersAtMaximum ends an attempt of a task that was imported with every counter at its maximum.
func TestCountersAtMaximum(t *testing.T) {
	type counters struct {
		state             task.State
		attempt, failures uint16
		deaths            uint8
	}
	const max16, max8 = math.MaxUint16, math.MaxUint8
	for _, c := range []struct {
		level      uint32
		workerDies bool
		want       counters
	}{
		{4, false, counters{task.Scheduled, 0, 0, max8}},
		{4, true, counters{task.Pending, 0, max16, 0}},
		{5, false, counters{task.DeadLetter, max16, max16, max8}},
		{5, true, counters{task.DeadLetter, max16, max16, max8}},
	} {
		t.Run(fmt.Sprintf("level=%d,workerDies=%t", c.level, c.workerDies), func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: c.level})
			d.do(&task.ImportTasks{Next: 1, Tasks: []task.ImportedTask{{
				ID: 7, State: task.Pending, Attempt: max16, Failures: max16, Deaths: max8,
				NewTask: task.NewTask{Queue: "q", Backoff: task.Backoff{Delays: []task.Duration{second}}},
			}}})
			session := d.session("q")
			token := d.do(&task.Lease{Session: session, Max: 1})[0].Leased[0].Token
			if c.workerDies {
				d.do(&task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: session, Started: []uint64{token}}}})
			} else {
				d.do(&task.Finish{Outcomes: []task.Outcome{{ID: 7, Token: token, Kind: task.OutcomeFail}}})
			}
			d.reload()
			v, _ := d.view().Task(7)
			if got := (counters{v.State, v.Attempt, v.Failures, v.WorkerDeaths}); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

// TestLongTimeoutIsNotCapped checks that an attempt may run for its full timeout, however long that is.
func TestLongTimeoutIsNotCapped(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		const asked, cut = 2400 * hour, (1<<32 - 1) * second / 1000
		id := d.add(task.NewTask{Queue: "q", Timeout: asked})
		d.do(&task.Lease{Session: d.session("q"), Max: 1})
		d.reload()
		want := asked
		if !right {
			want = cut
		}
		v, _ := d.view().Task(id)
		same(t, "timeout", v.Timeout, want)
		same(t, "deadline", v.Deadline, d.clock+want)
		d.do(&task.Cancel{IDs: []task.ID{id}})
		if err := d.replicas[0].checkpoint(); err != nil {
			t.Fatal(err)
		}
		f, _, err := d.replicas[0].disk.finished(1, 1)
		same(t, "timeout in the history", f.Timeout, want)
		same(t, "error", err, nil)
	})
}

func TestLimitErrorDetail(t *testing.T) {
	d := newDirect(t)
	id, session := d.add(task.NewTask{Queue: "q"}), d.session("q")
	text := strings.Repeat("x", 1000)
	brief, none := &task.LimitErrorDetail{Detail: task.DetailBrief}, &task.LimitErrorDetail{Detail: task.DetailNone}
	for i, step := range []struct {
		prefix task.Command
		errors int
		last   string
	}{
		{brief, 1, text}, // ignored below its level
		{&task.RaiseFeatureLevel{Level: task.SupportedLevel}, 2, text},
		{brief, 1, text[:256]},
		{none, 1, "(memory was full)"},
		{&task.Tick{}, 2, text}, // the limit ended with its entry
	} {
		token := d.do(&task.Retry{IDs: []task.ID{id}}, &task.Lease{Session: session, Max: 1})[1].Leased[0].Token
		d.do(step.prefix, &task.Finish{Outcomes: []task.Outcome{{ID: id, Token: token, Kind: task.OutcomeFail, Data: []byte(text)}}})
		got, _ := d.view().Task(id)
		if n := len(got.Errors); n != step.errors || got.Errors[n-1].Message != step.last || int(got.Errors[n-1].Attempt) != i+1 {
			t.Errorf("step %d: errors %+v", i, got.Errors)
		}
		d.checkInvariants()
	}
}
