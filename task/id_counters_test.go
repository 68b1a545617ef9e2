package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// TestCopiesThatStartInTurnShareNoID starts copies of one state one after another, each with several leaders that issue IDs at the highest
// rate. The state's counter may be behind or ahead of the clock.
func TestCopiesThatStartInTurnShareNoID(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		first := uint64(start/second) * idsPerSecond
		copied := task.Counters{NextID: task.ID(rapid.Uint64Range(1, first+1<<36).Draw(t, "counter"))}
		now, issued := start, task.ID(0)
		for range 3 {
			c, then := copied, start
			for range rapid.IntRange(1, 3).Draw(t, "leaders") {
				now += rapid.Int64Range(1, hour).Draw(t, "downtime")
				if c = c.After(then, now); c.NextID < issued {
					t.Fatalf("got the next ID %d, want at least %d", c.NextID, issued)
				}
				term := rapid.Int64Range(0, second).Draw(t, "term")
				now += term
				c.NextID += task.ID(term) // one per microsecond
				then, issued = now, c.NextID
			}
		}
	})
}

func TestNoClockRaisesCountersBeyond52Bits(t *testing.T) {
	const year = 365 * day
	c := task.Counters{NextID: 7, LastToken: 7, LastSession: 7, LastProducer: 7}
	for now := start; now < start+9000*year; now += year {
		if got := c.After(start, now); got.NextID >= 1<<52 || got.LastToken >= 1<<52 || got.NextID < c.NextID {
			t.Fatalf("at %d: got %+v, want counters from 7 to 2^52", now, got)
		}
	}
}

func TestAdvanceCountersRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := &task.AdvanceCounters{Spare: rapid.Uint64().Draw(t, "spare"), Now: rapid.Int64().Draw(t, "now")}
		if rapid.Bool().Draw(t, "has least") {
			want.Least = rapid.Make[task.Counters]().Draw(t, "least")
		}
		_, got, err := task.ReadEntry(task.AppendCommand(task.AppendHeader(nil, task.Header{}), want))
		if err != nil {
			t.Fatal(err)
		}
		same(t, "command", *got[0].(*task.AdvanceCounters), *want)
	})
}

func TestSkippedIDsDoNotCountAsAssigned(t *testing.T) {
	for name, use := range map[string]task.Command{
		"enqueue": &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}},
		"import of a lower ID": &task.ImportTasks{
			Next: 2000, Tasks: []task.ImportedTask{{ID: 5, State: task.Pending, NewTask: task.NewTask{Queue: "q"}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: task.LevelClockIDs})
			d.do(&task.AdvanceCounters{Least: task.Counters{NextID: 1000}})
			d.do(&task.AdvanceCounters{Least: task.Counters{NextID: 2000}})
			same(t, "next ID", d.view().Counters().NextID, task.ID(2000))
			same(t, "assigned after two leaders", d.view().HasAssignedIDs(), false)
			d.do(use)
			d.do(&task.AdvanceCounters{Least: task.Counters{NextID: 3000}})
			same(t, "assigned after the task and a third leader", d.view().HasAssignedIDs(), true)
		})
	}
}

// TestImportLeavesFencingTokensAlone imports a task whose ID follows the clock into a cluster with small tokens.
func TestImportLeavesFencingTokensAlone(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelClockIDs})
	id := task.ID(start/second) * idsPerSecond
	d.do(d.view().Reserve([]task.ImportedTask{{ID: id}}))
	same(t, "counters", d.view().Counters(), task.Counters{NextID: id + 1})
}
