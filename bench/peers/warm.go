package main

import (
	"context"
	"time"
)

// A client may open connections, and a server grow its buffers, only under load. Every system therefore gets the measured load first, in
// steps, until its rate has stopped rising.

const (
	// warmSteps is the number of steps that take as long as a measurement.
	warmSteps = 5
	// maxWarmSteps ends the warm-up of a system whose rate keeps rising.
	maxWarmSteps = 3 * warmSteps
	// steadySteps is the number of consecutive steps that must not exceed the best earlier rate by more than steadyMargin.
	steadySteps  = 2
	steadyMargin = 1.05
)

// warm makes calls on the producers until their rate is steady.
func warm(ctx context.Context, producers []producer, l *ledger, batch int, step time.Duration) error {
	return untilSteady(func() (float64, error) { return produceFor(ctx, producers, l, batch, step) })
}

// untilSteady calls step until the rate that it returns is steady.
func untilSteady(step func() (rate float64, err error)) error {
	var best float64
	steady := 0
	for range maxWarmSteps {
		rate, err := step()
		if err != nil {
			return err
		}

		steady++
		if rate > best*steadyMargin {
			steady = 0
		}
		if steady == steadySteps {
			break
		}
		best = max(best, rate)
	}
	return nil
}
