package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// slowStart is a system whose producers open a faster connection during their fifth call.
type slowStart struct{ faulty }

func (slowStart) produce(context.Context, string) (producer, error) { return &slowStartProducer{}, nil }

type slowStartProducer struct {
	faultyProducer
	calls int
}

func (p *slowStartProducer) one(context.Context, string) error {
	p.calls++
	if p.calls == 5 {
		time.Sleep(300 * time.Millisecond)
	}
	time.Sleep(time.Millisecond)
	return nil
}

func TestLateHandshakesAreNotTimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slowStart
		rate, err := enqueue(t.Context(), s, s.produce, "q", newLedger(), 4, 1, time.Second)
		if err != nil || rate < 3990 || rate > 4010 {
			t.Errorf("got %v tasks per second (%v), want about 4000", rate, err)
		}
	})
}

func TestWarmUpEndsWhenTheRateIsSteady(t *testing.T) {
	for name, c := range map[string]struct {
		rate  func(step int) int
		steps int
	}{
		"constant":         {func(int) int { return 100 }, 3},
		"rises four times": {func(step int) int { return 100 << min(step, 4) }, 7},
		"keeps rising":     {func(step int) int { return 100 << step }, maxWarmSteps},
	} {
		steps := 0
		err := untilSteady(func() (float64, error) {
			steps++
			return float64(c.rate(steps - 1)), nil
		})
		if err != nil || steps != c.steps {
			t.Errorf("%s: got %d steps (%v), want %d", name, steps, err, c.steps)
		}
	}
}
