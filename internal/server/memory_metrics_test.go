package server

import (
	"testing"
	"testing/fstest"
)

// TestMemoryMetrics checks that mapped files do not count as used memory, and that the smallest limit is reported.
func TestMemoryMetrics(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	machine := fstest.MapFS{
		"proc/self/status": file("VmRSS:\t  900000 kB\nRssAnon:\t    2000 kB\nRssFile:\t  890000 kB\nRssShmem:\t      24 kB\n"),
		"proc/meminfo":     file("MemTotal:        8000000 kB\nMemFree:          100 kB\n"),
	}
	if got := memoryUse(machine); got != 2024<<10 {
		t.Errorf("memoryUse = %d, want the anonymous and shared memory", got)
	}
	if got := availableMemory(machine); got != 8000000<<10 {
		t.Errorf("a machine without limits has %d bytes", got)
	}
	machine["proc/self/cgroup"], machine["sys/fs/cgroup/x/memory.max"] = file("0::/x\n"), file("1000000\n")
	if got := availableMemory(machine); got != 1000000 {
		t.Errorf("the limit is %d bytes", got)
	}
	if got := memoryUse(fstest.MapFS{}); got <= 0 {
		t.Errorf("memoryUse without /proc = %d, want more than 0", got)
	}
}
