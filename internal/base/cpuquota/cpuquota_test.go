package cpuquota

import (
	"testing"
	"time"
)

// TestBudget simulates background work that runs in steps of a millisecond and rests as told, beside requests that use some cores.
func TestBudget(t *testing.T) {
	const period = 100 * time.Millisecond
	for _, c := range []struct {
		name            string
		quota, requests float64
		least, most     float64 // the cores that the work may use in each period
	}{
		{"enough for all", 4, 1, 1, 1},
		{"one core", 1, 0.3, 0.3, 0.6},
		{"a fraction of a core", 0.25, 0.05, 0.1, 0.2},
		{"requests use up the quota", 1, 1, 0.04, 0.2},
	} {
		b := &budget{cores: c.quota * share}
		now := b.at.Add(time.Hour) // idle time must not be saved up
		var used, rest time.Duration
		for range 10 {
			var worked time.Duration
			for range period / time.Millisecond {
				if rest <= 0 {
					worked, used = worked+time.Millisecond, used+time.Millisecond
				}
				now, used = now.Add(time.Millisecond), used+time.Duration(c.requests*float64(time.Millisecond))
				if rest > 0 {
					rest -= time.Millisecond
				} else {
					rest = b.delay(now, used)
				}
			}
			if got := float64(worked) / float64(period); got < c.least || got > c.most {
				t.Errorf("%s: the work used %.2f cores in a period, want %.2f to %.2f", c.name, got, c.least, c.most)
			}
		}
	}
}
