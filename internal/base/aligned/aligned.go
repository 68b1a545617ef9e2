// Package aligned provides tickers that fire at the same instants. Waking an idle process costs
// much more than a typical periodic check, so checks that share a wake-up are almost free.
package aligned

import "time"

// Ticker is like time.Ticker, but ticks at multiples of its period on the wall clock. Once started,
// it follows the monotonic clock.
type Ticker struct {
	// C delivers the ticks. The first one comes after one to two periods.
	C <-chan time.Time

	ticker *time.Ticker
	align  *time.Timer
}

// NewTicker returns a running Ticker. Its period should be a divisor or a multiple of one second.
func NewTicker(period time.Duration) *Ticker {
	t := time.NewTicker(2 * period)
	return &Ticker{C: t.C, ticker: t, align: time.AfterFunc(Next(period), func() { t.Reset(period) })}
}

// Stop releases the ticker. The caller must no longer receive from C.
func (t *Ticker) Stop() {
	t.align.Stop()
	t.ticker.Stop()
}

// Next returns the time until the next multiple of period on the wall clock, which is more than
// zero and at most period.
func Next(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}
