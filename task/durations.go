package task

import "math/bits"

const (
	// durationSteps is how many buckets there are for each doubling of a duration.
	durationSteps = 4
	// durationBuckets covers durations of up to about 200 days.
	durationBuckets = 43 * durationSteps
)

// Durations is a histogram of durations. A bucket's upper bound is at most 25% above its lower bound.
type Durations [durationBuckets]uint64

func (d *Durations) add(took Duration) { d[durationBucket(took)]++ }

// durationBucket returns the bucket of a duration, which is determined by its highest set bit and the next two bits.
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

// Since returns the counts that were added after before, an earlier copy of d.
func (d *Durations) Since(before *Durations) (later Durations) {
	for i := range d {
		later[i] = d[i] - before[i]
	}
	return later
}

// Count returns the number of durations.
func (d *Durations) Count() (n uint64) {
	for _, c := range d {
		n += c
	}
	return n
}

// Percentile returns the given percentile with a relative error of at most one eighth, or 0 if the histogram is empty.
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
