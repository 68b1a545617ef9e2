package main

import (
	"math"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	var h histogram
	for i := range 1000 {
		h.add(time.Duration(i+1) * time.Millisecond)
	}
	for q, want := range map[float64]float64{0.5: 500, 0.99: 990, 1: 1000} {
		if got := h.quantile(q); math.Abs(got/want-1) > 0.01 {
			t.Errorf("quantile %g is %g ms, want %g", q, got, want)
		}
	}
	h.add(-time.Second)
	h.add(time.Hour)
	if h.count() != 1002 {
		t.Errorf("%d latencies were counted", h.count())
	}
}

func TestVerdict(t *testing.T) {
	for missed, change := range map[string]func(r *report, minute uint64, s *sample){
		"":                   func(*report, uint64, *sample) {},
		"Memory":             func(_ *report, minute uint64, s *sample) { s.Memory += minute << 21 },
		"The data directory": func(_ *report, minute uint64, s *sample) { s.Spool = minute << 23 },
		"The archive":        func(_ *report, minute uint64, s *sample) { s.Archive = minute << 20 },
		"p99": func(_ *report, minute uint64, s *sample) {
			s.latencies.add(time.Duration(50+minute) * time.Millisecond)
		},
		"Maintenance": func(_ *report, _ uint64, s *sample) { s.Prunes = 0 },
		"No task":     func(r *report, _ uint64, _ *sample) { r.complete = false },
	} {
		r := &report{config: config{length: 30 * time.Minute, interval: time.Minute}, complete: true}
		for minute := range uint64(30) {
			size := min(minute+1, 4) * 25 << 20 // levels off after four minutes
			s := sample{Seconds: float64(minute+1) * 60, usage: usage{size, size, size, 0, size, 0}, cycles: cycles{9, 9, 9, 0}}
			s.cpuTimes = cpuTimes{Server: 20e-6, Generator: 10e-6, Steal: 6 * float64(runtime.NumCPU())}
			s.Probe, s.latencies = float64(100-minute), &histogram{}
			s.latencies.add(5 * time.Millisecond)
			change(r, minute, &s)
			r.samples = append(r.samples, s)
		}
		text := r.markdown()
		var failed []string
		for line := range strings.Lines(text) {
			if strings.Contains(line, "**no**") {
				failed = append(failed, line)
			}
		}
		if missed == "" {
			if len(failed) > 0 || !strings.Contains(text, "Verdict: steady") ||
				!strings.Contains(text, "| 25–30 | 5.0 ms | 5.0 ms | 100 |") || !strings.Contains(text, "| 20.0 µs | 10.0 µs | 10.0% | 75 ms |") {
				t.Errorf("a steady run is reported as\n%s", text)
			}
		} else if len(failed) != 1 || !strings.HasPrefix(failed[0], "| "+missed) || !strings.Contains(text, "Verdict: not steady") {
			t.Errorf("a run that misses only %q is reported as\n%s", missed, text)
		}
	}
}
