package task

import (
	"cmp"
	"math/bits"
)

// timeTransition records how long a task of q has waited or run, when it starts or stops running.
func (q *queue) timeTransition(r *record, x *extra, from, to State, now Time) {
	if from == Running {
		q.timed().ran.add(now - x.started)
	}
	if to == Running {
		q.timed().waited.add(now - cmp.Or(x.ready, r.enqueued))
	}
}

const (
	// durationSteps is how many buckets there are for each doubling of a duration.
	durationSteps = 4
	// durationBuckets covers durations of up to about 200 days.
	durationBuckets = 43 * durationSteps
)

// Durations is a histogram of durations. A bucket's upper bound is at most 25% above its lower bound.
type Durations [durationBuckets]uint64

func (d *Durations) add(took Duration) { d[durationBucket(took)]++ }

// durationBucket returns the bucket of a duration, which is determined by its highest set bit and
// the next two bits.
func durationBucket(took Duration) int {
	if took < durationSteps {
		return int(max(took, 0))
	}
	high := bits.Len64(uint64(took)) - 1
	return min((high-1)*durationSteps+int(took>>(high-2))&(durationSteps-1), durationBuckets-1)
}

// durationFloor returns the lower bound of a bucket.
func durationFloor(bucket int) Duration {
	if bucket < durationSteps {
		return Duration(bucket)
	}
	return Duration(durationSteps+bucket%durationSteps) << (bucket/durationSteps - 1)
}

// Count returns the number of durations.
func (d *Durations) Count() (n uint64) {
	for _, c := range d {
		n += c
	}
	return n
}

// Percentile returns the given percentile with a relative error of at most one eighth, or 0 if the
// histogram is empty.
func (d *Durations) Percentile(percent uint64) Duration {
	rank := (d.Count()*percent + 99) / 100
	if rank == 0 {
		return 0
	}
	for i, c := range d {
		if c < rank {
			rank -= c
			continue
		}
		return (durationFloor(i) + durationFloor(i+1)) / 2
	}
	return 0
}

// timingBounds is the number of bucket bounds of a Timing.
const timingBounds = 17

// TimingBounds returns the upper bounds of the buckets of a Timing, from 5 ms to a day.
func TimingBounds() [timingBounds]Duration {
	return [timingBounds]Duration{
		second / 200, second / 50, second / 20, second / 10, second / 5, second / 2, second, 2 * second, 5 * second, 10 * second, 30 * second,
		60 * second, 300 * second, 900 * second, 3600 * second, 6 * 3600 * second, 24 * 3600 * second,
	}
}

// Timing is a coarse histogram of durations, for exported metrics.
type Timing struct {
	Buckets [timingBounds + 1]uint64 // the last bucket has no upper bound
	Sum     Duration
}

func (t *Timing) add(took Duration) {
	took = max(took, 0)
	bounds := TimingBounds()
	i := 0
	for i < timingBounds && took > bounds[i] {
		i++
	}
	t.Buckets[i]++
	t.Sum += took
}

// Count returns the number of durations.
func (t *Timing) Count() (n uint64) {
	for _, c := range t.Buckets {
		n += c
	}
	return n
}

// Add adds the counts of other.
func (t *Timing) Add(other *Timing) {
	for i, n := range other.Buckets {
		t.Buckets[i] += n
	}
	t.Sum += other.Sum
}

// Since returns the difference between t and an earlier copy of it. If t has a lower total than the
// copy, t is treated as having restarted at zero.
func (t *Timing) Since(before *Timing) Timing {
	if t.Count() < before.Count() {
		return *t
	}
	later := Timing{Sum: t.Sum - before.Sum}
	for i := range t.Buckets {
		later.Buckets[i] = t.Buckets[i] - before.Buckets[i]
	}
	return later
}

// timings holds a queue's histograms for QueueTotals.
type timings struct{ waited, ran Timing }

func (q *queue) timed() *timings {
	if q.timings == nil {
		q.timings = &timings{}
	}
	return q.timings
}
