package raftfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// TestNewLeaderMovesOutdatedTicks stores ticks that are an hour early or late, as a leader with other time zone data would. They are
// more than one step examines, and none is due.
func TestNewLeaderMovesOutdatedTicks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const count = 520
		g := newCluster(t, 3, nil)
		right := time.Now().Add(6 * time.Hour).Truncate(time.Hour)
		spec := task.ScheduleSpec{Expression: fmt.Sprintf("0 %d * * *", (right.UTC().Hour()+9)%24), TimeZone: "Asia/Tokyo"}

		var puts []task.Command
		for i := range count {
			next := right.Add(time.Duration(i%3-1) * time.Hour).UnixMicro()
			puts = append(puts, &task.PutSchedule{Name: fmt.Sprint("s", i), Spec: spec, Template: task.NewTask{Queue: "q"}, Next: next})
		}
		stored := make(chan error, 1)
		g.leader().Submit(puts, false, func(_ []task.Result, err error) { stored <- err })
		if err := take(t, stored); err != nil {
			t.Fatal(err)
		}
		g.leader().close(t)

		eventually.True(t, "all ticks are at the right time", func() bool {
			moved := 0
			g.leader().replica.read(func(state task.View) {
				for _, tick := range state.NextTicks("", count) {
					if tick.Nominal == right.UnixMicro() && tick.Due == tick.Nominal {
						moved++
					}
				}
			})
			return moved == count
		})
	})
}
