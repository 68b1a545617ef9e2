package disk

import (
	"context"
	"io"
	"math"
	"sync"
	"time"
)

// Pacer throttles bulk copies of the state, such as backups, so that they do not slow down a busy
// member. All copies that share a Pacer share one rate limit. The limit falls as the member spends
// more of its time writing the log, but never below the configured rate, so a copy always finishes.
// An idle member does not throttle copies at all.
//
// The log is the measure because every acknowledged write waits for it, on followers too. It also
// reflects the cost of the copy: when the copy takes CPU or disk time from the log, log writes take
// longer, and the copy slows down.
type Pacer struct {
	rate float64                           // guaranteed bytes per second; 0 disables throttling
	busy func(now time.Time) time.Duration // see NewPacer
	now  func() time.Time

	mu        sync.Mutex // guards the fields below
	sampledAt time.Time  // when busy was last called
	lastBusy  time.Duration
	share     float64       // smoothed fraction of the time spent writing the log, from 0 to 1
	paidUntil time.Time     // when the bytes admitted so far have been paid for at the current rate
	waits     time.Duration // total delay imposed on all callers
}

const (
	// DefaultBackupRate is the default rate of a backup, in bytes per second, on a member that
	// writes its log continuously.
	DefaultBackupRate = 4 << 20
	// MinBackupRate is the lowest rate that can be configured, in bytes per second.
	MinBackupRate = 1 << 20

	// paceStep is the approximate number of bytes admitted at a time. It is small so that other I/O
	// does not queue behind it for long.
	paceStep = 128 << 10
	// sampleInterval is how often the pacer samples the log's activity. A sample older than
	// maxSampleAge is ignored.
	sampleInterval = 50 * time.Millisecond
	maxSampleAge   = time.Second
	// maxCatchUp is how much lost time a copy can make up for. On a busy machine, timers fire late,
	// and the copy must still reach its rate.
	maxCatchUp = 50 * time.Millisecond
	// idleShare is the fraction of time below which the log counts as idle. It is not zero because
	// housekeeping writes a few entries per second.
	idleShare = 1.0 / 64
)

// NewPacer returns a Pacer that guarantees rate bytes per second. A rate of 0 disables throttling.
// busy returns the total time spent writing the log up to now. If busy is nil, the log counts as
// always busy, so rate is also the limit.
func NewPacer(rate int64, busy func(now time.Time) time.Duration) *Pacer {
	return &Pacer{rate: float64(rate), busy: busy, now: time.Now}
}

// Wait blocks until n more bytes may be copied or ctx is done. A nil Pacer never blocks.
func (p *Pacer) Wait(ctx context.Context, n int) error { return p.WaitAtMost(ctx, n, math.MaxInt64) }

// WaitAtMost is like Wait, but blocks for at most limit. Bytes that are admitted because of the
// limit are not charged, so they do not delay later calls.
func (p *Pacer) WaitAtMost(ctx context.Context, n int, limit time.Duration) error {
	if p == nil || p.rate <= 0 || limit <= 0 {
		return ctx.Err()
	}
	due := p.admit(n, limit)
	if due <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(due)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

// Waited returns the total delay that the pacer has imposed on all callers.
func (p *Pacer) Waited() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waits
}

// AtLeast returns the number of bytes that the pacer guarantees to admit in d, however busy the log
// is.
func (p *Pacer) AtLeast(d time.Duration) int64 {
	if p == nil || p.rate <= 0 {
		return math.MaxInt64
	}
	return int64(min(p.rate*d.Seconds(), math.MaxInt64/2))
}

// admit charges n bytes and returns how long the caller must wait, which is until all earlier bytes
// have been paid for.
func (p *Pacer) admit(n int, limit time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	p.sample(now)
	if p.share < idleShare {
		p.paidUntil = now
		return 0
	}
	if early := now.Add(-maxCatchUp); p.paidUntil.Before(early) {
		p.paidUntil = early
	}
	due := max(p.paidUntil.Sub(now), 0)
	if due > limit {
		p.waits += limit
		return limit
	}
	p.waits += due
	p.paidUntil = p.paidUntil.Add(time.Duration(float64(n) * p.share / p.rate * float64(time.Second)))
	return due
}

// sample updates p.share, the measure of how busy the log is. Load comes in bursts, so an increase
// takes effect immediately and a decrease gradually. Without a recent sample, it assumes that the
// log is fully busy. The caller must hold p.mu.
func (p *Pacer) sample(now time.Time) {
	span := now.Sub(p.sampledAt)
	if !p.sampledAt.IsZero() && span < sampleInterval {
		return
	}
	if p.busy == nil {
		p.share = 1
		return
	}
	seen := p.busy(now)
	if p.sampledAt.IsZero() || span > maxSampleAge {
		p.share = 1
	} else {
		share := min(float64(seen-p.lastBusy)/float64(span), 1)
		p.share = max(share, (p.share+share)/2)
	}
	p.sampledAt = now
	p.lastBusy = seen
}

// PacedTo returns a writer that p throttles, and that fails once ctx is done. It may write speed
// times as fast as the pacer's limit.
func PacedTo(ctx context.Context, to io.Writer, p *Pacer, speed int) io.Writer {
	return &pacedWriter{ctx: ctx, to: to, pace: p, speed: speed}
}

type pacedWriter struct {
	ctx   context.Context // stored because Write takes no context
	to    io.Writer
	pace  *Pacer
	speed int // number of bytes that are charged as one
	owed  int // bytes written but not yet charged
}

func (w *pacedWriter) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	w.owed += len(b)
	if w.owed >= paceStep*w.speed {
		if err := w.pace.Wait(w.ctx, w.owed/w.speed); err != nil {
			return 0, err
		}
		w.owed = 0
	}
	return w.to.Write(b)
}

// pacedReader is the reader that Paced returns.
type pacedReader struct {
	ctx  context.Context // stored because Read takes no context
	from io.Reader
	pace *Pacer
}

// Paced returns a reader that p throttles, and that fails once ctx is done.
func Paced(ctx context.Context, from io.Reader, p *Pacer) io.Reader {
	return &pacedReader{ctx: ctx, from: from, pace: p}
}

func (r *pacedReader) Read(b []byte) (int, error) {
	b = b[:min(len(b), paceStep)]
	if err := r.pace.Wait(r.ctx, len(b)); err != nil {
		return 0, err
	}
	return r.from.Read(b)
}
