//go:build system

package main

import (
	"errors"
	"io"
	"math"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHistogramQuantilesAreAccurate(t *testing.T) {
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
		t.Errorf("got %d latencies, want 1002", h.count())
	}
}

func TestVerdictNamesTheMissedTarget(t *testing.T) {
	for missed, change := range map[string]func(r *steadyReport, minute uint64, s *sample){
		"":               func(*steadyReport, uint64, *sample) {},
		"Memory":         func(_ *steadyReport, minute uint64, s *sample) { s.Memory += minute << 21 },
		"Data directory": func(_ *steadyReport, minute uint64, s *sample) { s.Spool = minute << 23 },
		"Archive":        func(_ *steadyReport, minute uint64, s *sample) { s.Archive = minute << 20 },
		"Maintenance":    func(_ *steadyReport, _ uint64, s *sample) { s.Prunes = 0 },
		"No task":        func(r *steadyReport, _ uint64, _ *sample) { r.complete = false },
	} {
		r := &steadyReport{steady: &steady{length: 30 * time.Minute, interval: time.Minute}, complete: true}
		for minute := range uint64(30) {
			size := min(minute+1, 4) * 25 << 20 // levels off after four minutes
			s := sample{Seconds: float64(minute+1) * 60, usage: usage{size, size, size, 0, size, 0}, cycles: cycles{9, 9, 9, 0}}
			s.cpuTimes = cpuTimes{Server: 20e-6, Generator: 10e-6, Steal: 6 * float64(runtime.NumCPU())}
			s.Probe, s.latencies = float64(100-minute), &histogram{}
			s.latencies.add(5 * time.Millisecond)
			change(r, minute, &s)
			r.samples = append(r.samples, s)
		}
		text := r.periodTable() + r.summary()
		var failed []string
		for line := range strings.Lines(text) {
			if strings.Contains(line, "**missed**") {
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

// Bad flags must fail before the run, not after 30 minutes.
func TestSteadyRejectsBadFlags(t *testing.T) {
	valid := steady{
		length: 3 * time.Minute, interval: time.Minute, peakTime: time.Second, sustainTime: time.Second,
		retention: time.Second, backupEvery: time.Minute, maxDiskGB: 1, page: "../README.md",
	}
	if err := valid.validate(); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*steady){
		"-for":          func(c *steady) { c.length += time.Second },
		"-sample":       func(c *steady) { c.interval = 0 },
		"-peak-time":    func(c *steady) { c.peakTime = 0 },
		"-sustain-time": func(c *steady) { c.sustainTime = 0 },
		"-retention":    func(c *steady) { c.retention = 0 },
		"-max-disk":     func(c *steady) { c.maxDiskGB = 0 },
		"-rate":         func(c *steady) { c.rate = -1 },
		"-backup-every": func(c *steady) { c.backupEvery = time.Second },
		"markers":       func(c *steady) { c.page = "../../README.md" },
	} {
		c := valid
		change(&c)
		if err := c.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}

func TestProbeReportsTheLongestWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, writes := &probe{}, []time.Duration{time.Millisecond, 5 * time.Second, time.Second}
		err := p.run(func() error {
			if len(writes) == 0 {
				return io.ErrShortWrite
			}
			time.Sleep(writes[0])
			writes = writes[1:]
			return nil
		})
		if first, second := p.takeLongest(), p.takeLongest(); !errors.Is(err, io.ErrShortWrite) || first != 5*time.Second || second != 0 {
			t.Errorf("got %s and then %s, want 5s and 0s: %v", first, second, err)
		}
	})
}
