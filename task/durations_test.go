package task

import (
	"math"
	"testing"
)

// TestDurationBuckets checks that each duration is within the bounds of its bucket, and that no bucket is wider than a quarter of its lower
// bound.
func TestDurationBuckets(t *testing.T) {
	for d := Duration(0); d < 1<<40; d += 1 + d/97 {
		i := durationBucket(d)
		from, to := durationFloor(i), durationFloor(i+1)
		if d < from || d >= to {
			t.Fatalf("%d is in bucket %d, from %d to %d", d, i, from, to)
		}
		if from >= durationSteps && to-from > from/durationSteps {
			t.Fatalf("bucket %d goes from %d to %d", i, from, to)
		}
	}
	for _, d := range []Duration{-1, math.MinInt64} {
		if i := durationBucket(d); i != 0 {
			t.Errorf("%d is in bucket %d, want 0", d, i)
		}
	}
	if i := durationBucket(math.MaxInt64); i != durationBuckets-1 {
		t.Errorf("the longest duration is in bucket %d", i)
	}
}

func TestDurationPercentiles(t *testing.T) {
	var d Durations
	if got := d.Percentile(50); got != 0 {
		t.Errorf("the median of an empty histogram is %d, want 0", got)
	}
	for i := range Duration(100) {
		d.add((i + 1) * 1000)
	}
	for percent, want := range map[uint64]Duration{50: 50_000, 95: 95_000, 100: 100_000} {
		if got := d.Percentile(percent); got < want*7/8 || got > want*9/8 {
			t.Errorf("%d %% don't exceed %d, want %d", percent, got, want)
		}
	}
}
