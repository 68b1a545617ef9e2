package server

import (
	"cmp"
	"io/fs"
	"os"
	"runtime/metrics"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// memoryMetrics returns gauges for the memory that this process uses and the memory available to it.
func memoryMetrics() []prometheus.Collector {
	root := os.DirFS("/")
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_memory_bytes", Help: "Memory used by the process, excluding reclaimable pages of mapped files.",
		}, func() float64 { return float64(memoryUse(root)) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_memory_limit_bytes", Help: "Memory available to the process: its container or cgroup limit, " +
				"or the machine's total memory. 0 if unknown.",
		}, func() float64 { return float64(availableMemory(root)) }),
	}
}

// memoryUse returns the resident memory that is not backed by files. If the system does not report
// it, memoryUse returns the memory that the Go runtime holds.
func memoryUse(root fs.FS) int64 {
	if n := kilobytes(root, "proc/self/status", "RssAnon:"); n > 0 {
		return n + kilobytes(root, "proc/self/status", "RssShmem:")
	}
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}

// availableMemory returns the smaller of the cgroup limit and the machine's memory, or 0 if both
// are unknown.
func availableMemory(root fs.FS) int64 {
	limit := cgroupLimit(root)
	all := cmp.Or(kilobytes(root, "proc/meminfo", "MemTotal:"), kernelMemory())
	if limit == 0 || (all != 0 && all < limit) {
		return all
	}
	return limit
}

// kilobytes reads a field in kB from a file in /proc and returns it in bytes. It returns 0 if the
// field is missing.
func kilobytes(root fs.FS, file, field string) int64 {
	text, err := fs.ReadFile(root, file)
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, field); ok {
			n, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(value), "kB")), 10, 64)
			if err != nil {
				return 0
			}
			return n << 10
		}
	}
	return 0
}
