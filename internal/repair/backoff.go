package repair

import "time"

const minBackoff, maxBackoff = time.Second, time.Hour

// backoff spaces out attempts that put load on a disk, such as copies of the state. The delay after
// a failure doubles each time, and is at least as long as the attempt took.
type backoff struct {
	delay time.Duration
	until time.Time
	err   error // of the last attempt
}

// attempt calls try, unless the delay has not passed. It then returns the last error again.
func (b *backoff) attempt(try func() error) error {
	began := time.Now()
	if began.Before(b.until) {
		return b.err
	}
	err := try()
	if err != nil {
		b.fail(err, time.Since(began))
	}
	return err
}

func (b *backoff) fail(err error, took time.Duration) {
	b.delay = min(max(2*b.delay, took, minBackoff), maxBackoff)
	b.until = time.Now().Add(b.delay)
	b.err = err
}
