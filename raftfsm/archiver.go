package raftfsm

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

const (
	// archivePoll is how often the archiver looks whether there is enough to archive.
	archivePoll = 100 * time.Millisecond
	// smallBytes and smallSpan bound the archives that are written again together with what follows: so that there are few
	// objects where little happens.
	smallBytes = 1 << 20
	smallSpan  = time.Hour
	// noteBytes of log are archived before the members are told early, so that they needn't keep it.
	noteBytes = 64 << 20
	// minBackoff and maxBackoff bound the wait after a failure, which doubles.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
)

// archiver ships what has been executed to the bucket while this member leads.
//
// Invariants:
//   - Entries are shipped only once they have been executed, from the log of a member that has them: two members that both
//     believe to lead ship the same.
//   - An archive is removed only after one that has all of its entries has been written.
//   - Nothing waits for the destination but the archiver itself.
type archiver struct {
	config    *ArchiveConfig
	cluster   string
	nodeID    string
	log       *appliedLog
	lineage   *lineage
	shipper   logarchive.Shipper
	current   func(ctx context.Context) error // returns once this member, which leads, has executed all that was acknowledged
	read      func(fn func(m *task.Machine))
	submit    func(cs []task.Command, urgent bool, done func([]task.Result, error))
	clock     *clock.Clock
	full      func(ctx context.Context) (archive.Manifest, error)
	hold      func(index uint64) (release func(linger bool)) // keeps this member's log from an entry on
	logger    *slog.Logger
	metrics   *archiveMetrics
	out       *outcall
	condition archiveCondition
	hurry     chan chan struct{} // asks for all that there is to be archived now; closed when that was tried

	// run's own:
	timeline string
	end      *logarchive.Link // of the chain; nil: it has to be found first
	tail     archive.Manifest // the archive that ends there, if this leader wrote it
	began    time.Time        // when its first entries were archived
	shipped  time.Time        // when all that there was had been shipped
	noted    time.Time
	located  time.Time // when the chain was last found at the destination
	fresh    bool      // that was the first time, and nobody else has been seen to write there since
	behind   uint64    // the end of the chain as it was found then
	wrote    []string  // since then, while fresh

	gapBehind uint64 // the end of the chain behind which the last gap was found

	backoff time.Duration
	holdoff logarchive.Holdoff
}

// run archives until ctx is done. What it has begun at the destination then may still end there, and does no harm.
func (a *archiver) run(ctx context.Context) {
	a.end, a.tail, a.shipped, a.noted, a.backoff = nil, archive.Manifest{}, time.Time{}, time.Time{}, 0
	a.condition.begin()
	defer a.condition.stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var tried chan struct{}
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case tried = <-a.hurry:
			a.shipped = time.Time{}
		}
		timer.Reset(a.attempt(ctx))
		if tried != nil {
			close(tried)
		}
	}
}

// attempt takes a step, and returns when to take the next one.
func (a *archiver) attempt(ctx context.Context) (wait time.Duration) {
	err := a.step(ctx)
	if err == nil || ctx.Err() != nil {
		a.backoff = 0
		return min(archivePoll, a.config.Every)
	}
	a.backoff = min(max(2*a.backoff, minBackoff), maxBackoff)
	a.condition.fail(err)
	a.metrics.failures.Inc()
	a.logger.Error("cannot archive the log; retaining it for a retry, "+
		"up to the size limit", "to", a.config.Bucket.String(), "error", err, "again_in", a.backoff)
	return a.backoff
}

// settleTimeout is how long a restore waits for what it is about to replace to be archived.
const settleTimeout = 10 * time.Second

// settle has all that has been executed archived now, before the state is replaced, so that a restore that was a mistake can be
// undone. It doesn't wait for a destination that fails.
func (a *archiver) settle(ctx context.Context) {
	if a == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	tried := make(chan struct{})
	select {
	case a.hurry <- tried:
	case <-ctx.Done():
		return
	}
	select {
	case <-tried:
	case <-ctx.Done():
	}
}

// step does what is due. A suspended cluster's log isn't archived: whoever restored it looks first whether it is the right
// state.
func (a *archiver) step(ctx context.Context) error {
	if a.suspended() || a.heldOff(ctx) {
		a.condition.wait()
		return nil
	}
	if now := a.timelineNow(); now != a.timeline || a.end == nil {
		a.timeline, a.end, a.tail = now, nil, archive.Manifest{}
		if err := a.locate(ctx); err != nil {
			return err
		}
	}
	if err := a.recheck(ctx); err != nil {
		return err
	}
	if !a.due() {
		return nil
	}
	for {
		more, err := a.ship(ctx)
		if errors.Is(err, ErrLogGap) {
			return a.startOver(ctx, a.end.Index, err)
		}
		if err != nil {
			return err
		}
		a.condition.reach(*a.end)
		if !more {
			break
		}
		if err := a.note(ctx); err != nil {
			return err
		}
	}
	a.shipped = time.Now()
	a.condition.succeed()
	return a.note(ctx)
}

// due reports whether there is enough, or it is time.
func (a *archiver) due() bool {
	if time.Since(a.shipped) >= a.config.Every {
		return true
	}
	return a.log.log.BytesBehind(a.end.Index) >= a.config.Bytes
}

// note tells the members how far the archive is: now and then, as the log grows by it.
func (a *archiver) note(ctx context.Context) error {
	var known task.Archived
	var level uint32
	a.read(func(m *task.Machine) { known, level = m.Archived(), m.FeatureLevel() })
	switch {
	case level < task.LevelFeatures || known.Index > a.end.Index:
		return nil
	case time.Since(a.noted) >= a.config.NoteEvery:
	case a.log.log.BytesBehind(known.Index)-min(a.log.log.BytesBehind(known.Index), a.log.log.BytesBehind(a.end.Index)) >= noteBytes:
	default:
		return nil
	}
	return a.tell(ctx, a.end.Index)
}

// tell proposes that the members need not keep the log up to an entry.
func (a *archiver) tell(ctx context.Context, index uint64) error {
	done := make(chan error, 1)
	a.submit([]task.Command{&task.NoteArchived{Index: index}}, true, func(_ []task.Result, err error) { done <- err })
	select {
	case err := <-done:
		if err == nil {
			a.noted = time.Now()
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (a *archiver) suspended() (suspended bool) {
	a.read(func(m *task.Machine) { _, suspended = m.Suspended() })
	return suspended
}

// heldOff reports whether the cluster is unused and the destination belongs to another cluster.
func (a *archiver) heldOff(ctx context.Context) bool {
	var unused bool
	if a.read(func(m *task.Machine) { unused = Unused(m) }); !unused {
		return false
	}
	// The request can outlive the timeout, so it works on a copy.
	holdoff := a.holdoff
	active, err := call(ctx, a.out, a.config.Timeout, func(ctx context.Context) (bool, error) {
		return holdoff.Active(ctx, a.config.Bucket, a.cluster, true, a.logger), nil
	})
	if err == nil {
		a.holdoff = holdoff
	}
	return active
}

// Unused reports whether a cluster has never had a task, has no schedules and has not been restored.
func Unused(m *task.Machine) bool {
	return m.Counters().NextID <= 1 && m.ScheduleCount() == 0 && m.Timeline().ID == 0
}

// timelineNow is the state's timeline.
func (a *archiver) timelineNow() (name string) {
	a.read(func(m *task.Machine) { name = TimelineName(m) })
	return name
}

// ship writes the next archive, together with the last one if that is small. more: there may be more to ship.
//
// ErrLogGap: the log doesn't have what comes next.
func (a *archiver) ship(ctx context.Context) (more bool, err error) {
	if a.log.applied() <= a.end.Index {
		return false, nil
	}
	base, again := *a.end, a.small()
	if again {
		base = logarchive.Link{Index: a.tail.PrevIndex, Term: a.tail.PrevTerm, SHA256: a.tail.PrevSHA256, StateTime: a.tail.FirstStateTime.UnixMicro()}
	}
	b, err := a.shipper.Collect(ctx, base)
	if again && errors.Is(err, ErrLogGap) {
		again = false
		b, err = a.shipper.Collect(ctx, *a.end)
	}
	if err != nil || b.Last() <= a.end.Index {
		return false, err
	}
	if a.timelineNow() != a.timeline { // a restore came between: what was read may be of the new one
		return false, nil
	}
	more = b.Last() < a.log.applied()
	about, old := a.about(b.Last()), a.tail.Name().String()
	wrote, err := call(ctx, a.out, a.config.Timeout, func(ctx context.Context) (logarchive.Object, error) {
		o, err := a.shipper.Put(ctx, b, about)
		if err == nil && again {
			// What can't be removed stays, and is in nobody's way.
			if err := a.config.Bucket.Remove(ctx, old); err != nil {
				a.logger.Debug("cannot remove a redundant archive", "name", old, "error", err)
			}
		}
		return o, err
	})
	if err != nil {
		return false, err
	}
	if !again {
		a.began = time.Now()
	}
	if a.fresh {
		a.wrote = append(a.wrote, wrote.Manifest.Name().String())
	}
	end := logarchive.LinkOf(wrote.Manifest)
	a.end, a.tail = &end, wrote.Manifest
	a.metrics.objects.Inc()
	a.metrics.bytes.Add(float64(wrote.Size))
	return more, nil
}

// small reports whether the last archive is to be written again.
func (a *archiver) small() bool {
	return a.tail.Index != 0 && a.tail.Body.PlainSize < smallBytes && time.Since(a.began) < smallSpan
}

// about is what a manifest says besides of what is in the archive, which ends with an entry.
func (a *archiver) about(last uint64) (m archive.Manifest) {
	m.Epoch = epochOf(a.lineage.at(), last)
	m.ClusterID, m.NodeID, m.Version, m.Timeline, m.Created = a.cluster, a.nodeID, a.config.Version, a.timeline, time.Now().UTC()
	a.read(func(x *task.Machine) { m.FeatureLevel = x.FeatureLevel() })
	return m
}
