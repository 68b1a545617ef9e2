package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/calendar"
	"github.com/rowlock/rowlock/task"
)

// retimeRetry is the delay after a proposal that moved no tick.
const retimeRetry = 100 * time.Millisecond

// retimer moves the stored ticks that were computed from other time zone data than this member's
// (calendar/retime.go). It examines all schedules once whenever this member starts to lead, and
// after a restore.
type retimer struct {
	replica *replica
	now     func() task.Time // the leader's clock
	submit  submitFunc
	logger  *slog.Logger
}

// run returns when every schedule has been examined, or ctx is done.
func (r *retimer) run(ctx context.Context) {
	for r.replica.level() < task.LevelRetime {
		if sleep.For(ctx, aligned.Next(time.Second)) != nil {
			return
		}
	}

	// A step is repeated until it finds nothing to move, because an edit can make a move fail.
	total := 0
	for after := ""; ctx.Err() == nil; {
		moves, last := calendar.RetimeStep(r.replica.read, r.now(), after)
		if last == "" {
			break
		}
		if len(moves) == 0 {
			after = last
			continue
		}

		moved := r.propose(ctx, moves)
		if moved == 0 {
			_ = sleep.For(ctx, retimeRetry)
		}
		total += moved
	}

	if total > 0 {
		r.logger.Info("moved the next ticks of schedules to match this member's time zone data", "schedules", total)
	}
}

// propose returns the number of ticks that are known to have moved.
func (r *retimer) propose(ctx context.Context, moves []task.TickMove) int {
	done := make(chan int, 1)
	commands := []task.Command{&task.RetimeSchedules{Moves: moves}}
	r.submit(commands, true /* urgent */, func(results []task.Result, err error) {
		moved := 0
		if err == nil {
			for _, item := range results[0].Items {
				if item.Code == task.OK {
					moved++
				}
			}
		}
		done <- moved
	})

	select {
	case <-ctx.Done():
		return 0
	case moved := <-done:
		return moved
	}
}
