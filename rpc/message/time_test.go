package message

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestTimesRoundTrip checks that every stored time and duration is rendered as a value that a request accepts, unchanged if it is
// in range.
func TestTimesRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	values := []int64{math.MinInt64, -1, 0, 1, maxDuration, maxDuration + 1, maxTime, maxTime + 1, math.MaxInt64}
	for range 10_000 {
		values = append(values, int64(random.Uint64())>>random.IntN(64))
	}
	for _, v := range values {
		want := min(max(v, 1), maxTime)
		if v == 0 {
			want = 0
		}
		if got, err := Moment("", "time", Timestamp(v)); err != nil || got != want {
			t.Fatalf("time %d: got %d and error %v, want %d", v, got, err, want)
		}
		want = min(max(v, 0), maxDuration)
		if got, err := Microseconds("", "duration", Seconds(v)); err != nil || got != want {
			t.Fatalf("duration %d: got %d and error %v, want %d", v, got, err, want)
		}
	}
}
