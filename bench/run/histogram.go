package main

import (
	"math"
	"sync"
	"time"
)

// bucketRatio is the ratio between the bounds of a bucket, so quantiles are accurate to 1%.
const bucketRatio = 1.01

// histogram counts latencies from a microsecond to several minutes. Sorting millions of them instead would disturb the measurement.
type histogram [2048]uint64

func (h *histogram) add(d time.Duration) {
	bucket := math.Log(max(float64(d)/float64(time.Microsecond), 1)) / math.Log(bucketRatio)
	h[min(int(bucket), len(h)-1)]++
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other {
		h[i] += n
	}
}

func (h *histogram) count() (total uint64) {
	for _, n := range h {
		total += n
	}
	return total
}

// quantile returns the q-quantile in milliseconds, or 0 if the histogram is empty.
func (h *histogram) quantile(q float64) float64 {
	rank := uint64(math.Ceil(q * float64(h.count())))
	var seen uint64
	for i, n := range h {
		if seen += n; n > 0 && seen >= rank {
			return math.Pow(bucketRatio, float64(i)+0.5) / 1000
		}
	}
	return 0
}

// recorder is a histogram that is safe for concurrent use.
type recorder struct {
	mu        sync.Mutex // guards latencies
	latencies histogram
}

func (r *recorder) record(latency time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latencies.add(latency)
}

// take returns the latencies recorded since the previous call.
func (r *recorder) take() *histogram {
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := r.latencies
	r.latencies = histogram{}
	return &taken
}
