package repair

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailedFetchesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b backoff
		failed := errors.New("failed")
		began := time.Now()
		var attempts []time.Duration
		for time.Since(began) < 4*time.Hour {
			err := b.attempt(func() error {
				attempts = append(attempts, time.Since(began))
				if len(attempts) == 3 {
					time.Sleep(20 * time.Minute) // a large state
				}
				return failed
			})
			if !errors.Is(err, failed) {
				t.Fatalf("got %v, want the reason for waiting", err)
			}
			time.Sleep(time.Second)
		}

		const s, m = time.Second, time.Minute
		want := []time.Duration{0, s, 3 * s, 40*m + 3*s, 80*m + 3*s, 140*m + 3*s, 200*m + 3*s}
		if !slices.Equal(attempts, want) {
			t.Errorf("got attempts after %v, want %v", attempts, want)
		}
	})
}
