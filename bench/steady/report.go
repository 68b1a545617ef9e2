package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"
)

const (
	// rows is the number of periods in the table: five minutes each by default.
	rows = 6
	// maxGrowth bounds the mean of a size in the last third of the run, relative to the middle third. Linear growth from zero gives 1.67.
	maxGrowth = 1.1
	// maxSlowdown bounds the p99 of the last period, relative to the first.
	maxSlowdown = 1.2
	// minCycles is how often backups, log verification and pruning must each have finished for the run to count.
	minCycles = 3
)

type report struct {
	config
	date    time.Time
	version string
	peak    peak // zero if the rate was given
	samples []sample

	complete     bool // the run ended, and every acknowledged task completed
	tasks, again int64
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, Rowlock %s, Linux on %d cores. %.1fk tasks per second",
		r.date.Format(time.DateOnly), r.version, runtime.NumCPU(), r.rate/1000)
	if r.peak.sustained > 0 {
		fmt.Fprintf(&b, ", half of the maximum of %.1fk (%.1fk in bursts without maintenance)",
			r.peak.sustained/1000, r.peak.burst/1000)
	}
	fmt.Fprintf(&b, ".\nRetention %s, a backup every %s at `--backup-rate %dMiB`. Sizes are peaks, in MiB.\n\n",
		r.retention, r.backupEvery, r.backupRate())
	b.WriteString("| minutes | enqueue p50 | p99 | anonymous memory | state | log | spool | archive | backlog |")
	b.WriteString(" server CPU per task | load generator's | steal | longest probe |\n")
	b.WriteString("|---|" + strings.Repeat("---:|", 12) + "\n")
	for period := range slices.Chunk(r.samples, r.period()) {
		b.WriteString(r.row(period))
	}
	return b.String() + "\n" + r.verdict()
}

// period is the number of samples in a row of the table.
func (r *report) period() int { return max(1, int(r.length/r.interval)/rows) }

func merge(samples []sample) (h *histogram, peaks usage) {
	h = &histogram{}
	for _, s := range samples {
		h.merge(s.latencies)
		peaks = peaks.max(s.usage)
	}
	return h, peaks
}

func (r *report) row(samples []sample) string {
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
func (r *report) growth(size func(usage) uint64) float64 {
	n, third := len(r.samples), len(r.samples)/3
	var middle, last float64
	for i := n - third; i < n; i++ {
		middle += float64(size(r.samples[i-third].usage))
		last += float64(size(r.samples[i].usage))
	}
	return max(last, 1) / max(middle, 1)
}

func (r *report) verdict() string {
	n := len(r.samples)
	if n < 3 {
		return "**No verdict:** the run ended early.\n"
	}
	var b strings.Builder
	b.WriteString("| target | result | met |\n|---|---|---|\n")
	steady := true
	check := func(met bool, target, result string, args ...any) {
		steady = steady && met
		fmt.Fprintf(&b, "| %s | %s | %s |\n", target, fmt.Sprintf(result, args...), map[bool]string{true: "yes", false: "**no**"}[met])
	}
	for _, size := range []struct {
		name string
		of   func(usage) uint64
	}{
		{"Memory", func(u usage) uint64 { return u.Memory }},
		{"The data directory", usage.data},
		{"The archive", func(u usage) uint64 { return u.Archive }},
	} {
		growth := r.growth(size.of)
		check(growth <= maxGrowth, fmt.Sprintf("%s levels off (at most %gx)", size.name, maxGrowth),
			"%.2fx from the middle to the last third", growth)
	}
	first, _ := merge(r.samples[:min(r.period(), n)])
	last, _ := merge(r.samples[max(n-r.period(), 0):])
	slowdown := last.quantile(0.99) / first.quantile(0.99)
	check(slowdown > 0 && slowdown <= maxSlowdown, fmt.Sprintf("p99 stays within %gx", maxSlowdown),
		"%.2fx from the first to the last row", slowdown)
	c := r.samples[n-1].cycles
	check(min(c.Backups, c.Replays, c.Prunes) >= minCycles && c.Errors == 0, "Maintenance keeps cycling",
		"%d backups, %d log replays, %d prunes, %d errors logged", c.Backups, c.Replays, c.Prunes, c.Errors)
	if r.complete {
		check(true, "No task is lost", "%d acknowledged and completed, %d ran again", r.tasks, r.again)
	} else {
		check(false, "No task is lost", "not confirmed: the run failed or was interrupted")
	}
	if steady {
		return b.String() + "\n**Verdict: steady.**\n"
	}
	return b.String() + "\n**Verdict: not steady.**\n"
}
