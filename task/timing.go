package task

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

// Since returns the counts that were added after before, an earlier copy of t. If t has a lower total, it is treated as having restarted at
// zero.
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
