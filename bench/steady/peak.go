package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// unreachableRate sizes the record of a trial's tasks, whose number is not known in advance.
const unreachableRate = 2e6

// peak holds the highest rates at which tasks were produced and consumed, per second.
type peak struct {
	burst     float64 // for a few seconds, without maintenance
	sustained float64 // with the maintenance of the steady run
}

// findPeak finds the best number of callers in short trials, and then measures the rate that they sustain under maintenance.
func findPeak(ctx context.Context, c config) (p peak, err error) {
	best := 0
	for _, callers := range []int{32, 128, 512} {
		s, err := startServer(ctx, c, "peak")
		if err != nil {
			return p, err
		}
		rate, err := saturate(ctx, s, callers, c.peakTime)
		if err := errors.Join(err, s.close()); err != nil {
			return p, err
		}
		if rate > p.burst {
			p.burst, best = rate, callers
		}
	}
	c.rate = p.burst // sets the backup rate
	s, err := startMaintained(ctx, c)
	if err != nil {
		return p, err
	}
	p.sustained, err = saturate(ctx, s, best, c.sustainTime)
	return p, errors.Join(err, s.close())
}

// saturate lets callers enqueue as fast as they can for the given time, and returns the tasks per second until the last has completed.
func saturate(ctx context.Context, s *server, callers int, length time.Duration) (rate float64, err error) {
	t := newTraffic(s.client, int64(callers)+int64(length.Seconds()*unreachableRate))
	err = t.withWorker(ctx, func(ctx context.Context) error {
		var next atomic.Int64
		start := time.Now()
		group, producing := errgroup.WithContext(ctx)
		for range callers {
			group.Go(func() (err error) {
				for more := true; more; more = err == nil && time.Since(start) < length {
					err = t.enqueue(producing, next.Add(1))
				}
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		err := t.awaitCompletion(ctx, drainTime+length)
		rate = float64(t.ran.Load()) / time.Since(start).Seconds()
		return err
	})
	return rate, err
}
