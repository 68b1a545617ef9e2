package raftfsm

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

const (
	// replayStep is how many bytes of entries are applied between two pauses: about a millisecond
	// of work.
	replayStep = 32 << 10
	// replaySpeedup is the minimum speed of a replay relative to the speed at which the log was
	// written. The log can grow faster than the pacer's rate, so without this minimum each
	// scheduled replay would take longer than the one before.
	replaySpeedup = 4
)

// replayPace spreads a replay out, so that it does not occupy a core and the disk while the member
// serves requests.
type replayPace struct {
	pacer   *disk.Pacer
	start   time.Time
	from    task.Time // state time at the start
	pending int       // bytes applied since the last pause
}

// wait pauses the replay as the pacer requires. It is called after each entry, with the entry's
// size and the resulting state time.
func (p *replayPace) wait(ctx context.Context, size int, now task.Time) error {
	p.pending += size
	if p.pending < replayStep {
		return nil
	}
	bytes := p.pending
	p.pending = 0
	replayed := time.UnixMicro(now).Sub(time.UnixMicro(p.from))
	return p.pacer.WaitAtMost(ctx, bytes, replayed/replaySpeedup-time.Since(p.start))
}
