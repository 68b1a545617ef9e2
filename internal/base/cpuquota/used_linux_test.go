package cpuquota

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPacer(t *testing.T) {
	const tiny = 1e-6 // any CPU time exceeds this quota
	for _, c := range []struct {
		cores      float64
		work, want time.Duration
	}{{0, time.Millisecond, 0}, {tiny, time.Millisecond, 3 * time.Millisecond}, {tiny, 10 * time.Millisecond, memory}} {
		synctest.Test(t, func(t *testing.T) {
			Set(c.cores)
			defer Set(0)
			var p Pacer
			begin := time.Now()
			p.Rest()
			time.Sleep(c.work)
			p.Rest()
			if got := time.Since(begin) - c.work; got != c.want {
				t.Errorf("%v cores, %s of work: rested for %s, want %s", c.cores, c.work, got, c.want)
			}
		})
	}
}
