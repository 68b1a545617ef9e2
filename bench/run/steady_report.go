package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

const (
	// periods is the number of periods into which a run is divided. Each lasts five minutes by default.
	periods = 6
	// maxGrowth bounds the mean of a size in the last third of the run, relative to the middle third. Linear growth from zero gives 1.67.
	maxGrowth = 1.1
	// minCycles is how often backups, log verification and pruning must each have finished for the run to count.
	minCycles = 3
)

type steadyReport struct {
	*steady
	peak    peak // zero if the rate was given
	samples []sample

	complete      bool // the run ended, and every acknowledged task completed
	tasks, reruns int64
}

// summary returns the text for the results page.
func (r *steadyReport) summary() string {
	var b strings.Builder
	fmt.Fprintf(&b, "One server ran %.1fk tasks per second for %g minutes", r.rate/1000, r.length.Minutes())
	if r.peak.sustained > 0 {
		fmt.Fprintf(&b, ": half of its maximum of %.1fk (%.1fk in bursts without maintenance)", r.peak.sustained/1000, r.peak.burst/1000)
	}
	_, u := merge(r.samples)
	fmt.Fprintf(&b, ".\nIt peaked at %d MiB of memory, %d MiB of state, %d MiB of log and %d waiting tasks.\n\n",
		u.Memory>>20, u.State>>20, u.Log>>20, u.Backlog)
	return b.String() + r.verdict()
}

// periodTable returns a table with one row per period.
func (r *steadyReport) periodTable() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Retention %s, a backup every %s at `--backup-rate %dMiB`. Sizes are peaks, in MiB.\n\n",
		r.retention, r.backupEvery, backupRate(r.rate))
	b.WriteString("| minutes | enqueue p50 | p99 | anonymous memory | state | log | spool | archive | backlog |")
	b.WriteString(" server CPU per task | generator CPU per task | steal | longest probe |\n")
	b.WriteString("|---|" + strings.Repeat("---:|", 12) + "\n")
	for period := range slices.Chunk(r.samples, r.period()) {
		b.WriteString(r.row(period))
	}
	return b.String()
}

// period returns the number of samples in a period.
func (r *steadyReport) period() int { return max(1, int(r.length/r.interval)/periods) }

func merge(samples []sample) (h *histogram, peaks usage) {
	h = &histogram{}
	for _, s := range samples {
		h.merge(s.latencies)
		peaks = peaks.max(s.usage)
	}
	return h, peaks
}

func (r *steadyReport) row(samples []sample) string {
	h, u := merge(samples)
	var cpu cpuTimes
	var probe float64
	for _, s := range samples {
		cpu, probe = cpu.add(s.cpuTimes, 1), max(probe, s.Probe)
	}
	perTask, capacity := 1e6/float64(max(h.count(), 1)), float64(len(samples)*runtime.NumCPU())*r.interval.Seconds()
	return fmt.Sprintf("| %.3g–%.3g | %.1f ms | %.1f ms | %d | %d | %d | %d | %d | %d | %.1f µs | %.1f µs | %.1f%% | %.0f ms |\n",
		(samples[0].Seconds-r.interval.Seconds())/60, samples[len(samples)-1].Seconds/60, h.quantile(0.5), h.quantile(0.99),
		u.Memory>>20, u.State>>20, u.Log>>20, u.Spool>>20, u.Archive>>20, u.Backlog,
		cpu.Server*perTask, cpu.Generator*perTask, 100*cpu.Steal/capacity, probe)
}

// growth divides the mean of a size in the last third of the samples by its mean in the third before.
func (r *steadyReport) growth(size func(usage) uint64) float64 {
	n, third := len(r.samples), len(r.samples)/3
	var middle, last float64
	for i := n - third; i < n; i++ {
		middle += float64(size(r.samples[i-third].usage))
		last += float64(size(r.samples[i].usage))
	}
	return max(last, 1) / max(middle, 1)
}

func (r *steadyReport) verdict() string {
	n := len(r.samples)
	if n < 3 {
		return "**No verdict:** the run ended early.\n"
	}
	var b strings.Builder
	b.WriteString("| target | result |\n|---|---|\n")
	allMet := true
	check := func(met bool, target, result string, args ...any) {
		allMet = allMet && met
		fmt.Fprintf(&b, "| %s | %s |\n", target, page.Mark(fmt.Sprintf(result, args...), met))
	}
	for _, size := range []struct {
		name string
		of   func(usage) uint64
	}{
		{"Memory", func(u usage) uint64 { return u.Memory }},
		{"Data directory", usage.data},
		{"Archive", func(u usage) uint64 { return u.Archive }},
	} {
		growth := r.growth(size.of)
		check(growth <= maxGrowth, fmt.Sprintf("%s grows at most %gx", size.name, maxGrowth), "%.2fx", growth)
	}
	c := r.samples[n-1].cycles
	check(min(c.Backups, c.Replays, c.Prunes) >= minCycles && c.Errors == 0, "Maintenance keeps running",
		"%d backups, %d log replays, %d prunes, %d errors", c.Backups, c.Replays, c.Prunes, c.Errors)
	if r.complete {
		check(true, "No task is lost", "%d completed, %d ran again", r.tasks, r.reruns)
	} else {
		check(false, "No task is lost", "not confirmed: the run failed or was interrupted")
	}
	if allMet {
		return b.String() + "\n**Verdict: steady.**\n"
	}
	return b.String() + "\n**Verdict: not steady.**\n"
}
