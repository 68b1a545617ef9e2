package aligned

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTickersFireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, period := range []time.Duration{250 * time.Millisecond, time.Second, time.Minute} {
			time.Sleep(37 * time.Millisecond) // fixed wait: the time is simulated
			previous, ticker := time.Now(), NewTicker(period)
			for i := range 3 {
				at := <-ticker.C
				if gap := at.Sub(previous); !at.Truncate(period).Equal(at) || gap < period || gap > 2*period || i > 0 && gap != period {
					t.Errorf("tick %d came at %v, %v after the last, want the next multiple of %v", i, at, gap, period)
				}
				previous = at
			}
			ticker.Stop()
		}
	})
}
