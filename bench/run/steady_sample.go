package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/base/sleep"
)

// pollsPerSample is how often resource use is read in each interval. It rises and falls with the backups, so a sample reports the peaks.
const pollsPerSample = 60

// sample describes one interval.
type sample struct {
	Seconds float64 `json:"seconds"` // from the start of the load to the end of the interval
	Tasks   uint64  `json:"tasks"`
	P50     float64 `json:"enqueue_p50_ms"`
	P99     float64 `json:"enqueue_p99_ms"`
	Probe   float64 `json:"longest_probe_ms"`
	usage
	cycles
	cpuTimes

	latencies *histogram
}

// collect runs the steady load and appends to r.samples.
func (r *steadyReport) collect(ctx context.Context, raw io.Writer) (err error) {
	s, err := r.startMaintained(ctx, r.rate)
	if err != nil {
		return err
	}
	defer func() {
		if r.raw != "" {
			err = errors.Join(err, os.WriteFile(r.raw+".log", []byte(s.node.Stderr.String()), 0o644))
		}
		err = errors.Join(err, s.close())
	}()
	tasks := int64(r.rate * r.length.Seconds())
	t := newSteadyTraffic(s.client, tasks)
	err = t.withWorker(ctx, func(ctx context.Context) error {
		group, ctx := errgroup.WithContext(ctx)
		start, offered := time.Now(), make(chan struct{})
		group.Go(func() error {
			defer close(offered)
			return t.offer(ctx, start, r.rate, func(number int64) bool { return number < tasks }, t.latencies.record)
		})
		group.Go(func() error { return r.watch(ctx, s, t, start, offered, raw) })
		return group.Wait()
	})
	r.complete, r.tasks, r.reruns = err == nil, t.acked.Load(), t.reruns.Load()
	return err
}

// watch takes the samples. The last one waits until offered is closed, so that it includes every outstanding response.
func (r *steadyReport) watch(ctx context.Context, s *server, t *steadyTraffic, start time.Time, offered <-chan struct{}, raw io.Writer) (err error) {
	before, err := readCPU(s.node.PID())
	if err != nil {
		return err
	}
	disk, err := startProbe(r.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.stop()) }()
	for end := r.interval; end <= r.length; end += r.interval {
		peaks, err := r.poll(ctx, s, t, start.Add(end))
		if err != nil {
			return err
		}
		if end == r.length {
			<-offered
		}
		cpu, err := readCPU(s.node.PID())
		if err != nil {
			return err
		}
		h := t.latencies.take()
		next := sample{
			Seconds: end.Seconds(), Tasks: h.count(), P50: h.quantile(0.5), P99: h.quantile(0.99), Probe: disk.takeLongest().Seconds() * 1000,
			usage: peaks, cycles: s.cycles(), cpuTimes: cpu.add(before, -1), latencies: h,
		}
		r.samples, before = append(r.samples, next), cpu
		fmt.Fprint(os.Stderr, r.row(r.samples[len(r.samples)-1:]))
		if err := json.NewEncoder(raw).Encode(next); err != nil {
			return err
		}
	}
	return nil
}

// poll returns the peak use of resources from now until end.
func (r *steadyReport) poll(ctx context.Context, s *server, t *steadyTraffic, end time.Time) (peaks usage, err error) {
	for more := true; more; more = time.Now().Before(end) {
		if err := sleep.For(ctx, min(r.interval/pollsPerSample, time.Until(end))); err != nil {
			return peaks, err
		}
		u, err := s.usage()
		if err != nil {
			return peaks, err
		}
		if used := float64(u.data()+u.Archive) / 1e9; used > r.maxDiskGB {
			return peaks, fmt.Errorf("data and archives take %.2g GB, which exceeds -max-disk %g", used, r.maxDiskGB)
		}
		u.Backlog = uint64(max(t.acked.Load()-t.ran.Load(), 0))
		peaks = peaks.max(u)
	}
	return peaks, nil
}
