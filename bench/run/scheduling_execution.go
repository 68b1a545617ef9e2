package main

import (
	"slices"
)

// execution is when and where a task ran. Times are Unix seconds. Until the handler returns, only sent is set.
type execution struct {
	sent, start, end float64
	worker           int
}

// executions are in the order in which their tasks were enqueued.
type executions []*execution

func (all executions) lastEnd() (end float64) {
	for _, e := range all {
		end = max(end, e.end)
	}
	return end
}

// span returns the seconds from the first start to the last end.
func (all executions) span() float64 {
	start := all[0].start
	for _, e := range all {
		start = min(start, e.start)
	}
	return all.lastEnd() - start
}

// turnaround returns the seconds from the first enqueue to the last end.
func (all executions) turnaround() float64 { return all.lastEnd() - all[0].sent }

// mostOnOneWorker returns the most tasks that a worker ran at the same time.
func (all executions) mostOnOneWorker() float64 {
	return all.largestGroup(func(e, other *execution) bool {
		return other.worker == e.worker && other.start <= e.start && e.start < other.end
	})
}

func (all executions) mostStartsInASecond() float64 {
	return all.largestGroup(func(e, other *execution) bool { return e.start <= other.start && other.start < e.start+1 })
}

func (all executions) largestGroup(belongs func(e, other *execution) bool) (largest float64) {
	for _, e := range all {
		size := 0.0
		for _, other := range all {
			if belongs(e, other) {
				size++
			}
		}
		largest = max(largest, size)
	}
	return largest
}

// idealSpan returns the seconds that tasks take if each, in order, starts as soon as a slot is free.
func idealSpan(millis []int, slots int) float64 {
	freeAt := make([]int, slots)
	for _, ms := range millis {
		freeAt[0] += ms
		slices.Sort(freeAt)
	}
	return float64(freeAt[slots-1]) / 1000
}
