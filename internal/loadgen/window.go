package loadgen

import (
	"context"
	"errors"
	"time"
)

const (
	// samplePause is the interval between samples.
	samplePause = 200 * time.Millisecond
	// warmUp is the initial fraction of a run that is not measured. It is capped at maxWarmUp.
	warmUp    = 0.15
	maxWarmUp = 5 * time.Second
	// maxOvertime is how long a run may continue after its duration to get a rate.
	maxOvertime = 30 * time.Second
)

// sample is the value of a counter at one time.
type sample struct {
	at    time.Time
	count uint64
}

// watch samples a counter until done returns true, and returns the samples.
func watch(ctx context.Context, count func(context.Context) (uint64, error), done func(sample) bool) ([]sample, error) {
	ticker := time.NewTicker(samplePause)
	defer ticker.Stop()
	var samples []sample
	for {
		before := time.Now()
		n, err := count(ctx)
		if err != nil {
			return samples, err
		}
		// The count was read at some point during the call, so use the midpoint.
		samples = append(samples, sample{at: before.Add(time.Since(before) / 2), count: n})
		if done(samples[len(samples)-1]) {
			return samples, nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return samples, ctx.Err()
		}
	}
}

// timeIsUp returns a function that takes each sample of a run, and reports whether the run is over.
// A run continues after end while its samples give no rate, as happens when the machine stalls.
func timeIsUp(end time.Time) func(sample) bool {
	var samples []sample
	return func(s sample) bool {
		samples = append(samples, s)
		if !s.at.After(end) {
			return false
		}
		_, err := rate(samples)
		return err == nil || s.at.Sub(end) > maxOvertime
	}
}

var errTooShort = errors.New("too few tasks to measure a rate: check that the server responds, or use more tasks or a longer duration")

// rate returns the counter's increase per second from the end of the warm-up to the last sample.
func rate(samples []sample) (float64, error) {
	if len(samples) < 3 {
		return 0, errTooShort
	}
	first := samples[0]
	last := samples[len(samples)-1]
	skip := min(time.Duration(float64(last.at.Sub(first.at))*warmUp), maxWarmUp)
	start := first
	for _, s := range samples {
		if s.at.Sub(first.at) >= skip {
			start = s
			break
		}
	}
	elapsed := last.at.Sub(start.at).Seconds()
	if elapsed <= 0 || last.count <= start.count {
		return 0, errTooShort
	}
	return float64(last.count-start.count) / elapsed, nil
}
