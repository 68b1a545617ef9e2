package loadgen

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// ProcessMemory reads a process's resident memory from /proc.
func ProcessMemory(pid int) (m Memory, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return m, err
	}
	fields := map[string]*uint64{"VmRSS": &m.RSS, "RssAnon": &m.Anon, "RssFile": &m.File}
	for line := range strings.Lines(string(text)) {
		name, value, ok := strings.Cut(line, ":")
		if field := fields[name]; ok && field != nil {
			kb, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
			if err != nil {
				return m, fmt.Errorf("reading %s of process %d: %w", name, pid, err)
			}
			*field = kb << 10
		}
	}
	return m, nil
}

// processCPU reads the processor time that a process has used from /proc.
func processCPU(pid int) (time.Duration, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The name, in parentheses, may have spaces.
	_, rest, _ := strings.Cut(string(text), ") ")
	fields := strings.Fields(rest)
	if len(fields) < 13 {
		return 0, fmt.Errorf("/proc/%d/stat has %d fields after the name", pid, len(fields))
	}
	var ticks uint64
	for _, field := range fields[11:13] { // utime and stime
		n, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("reading the CPU time of process %d: %w", pid, err)
		}
		ticks += n
	}
	return time.Duration(ticks) * (time.Second / ticksPerSecond), nil
}

// ticksPerSecond is the unit of /proc's times, which is the same on all platforms of Go.
const ticksPerSecond = 100

// DiskBytes is what a file takes on disk, which is less than its length where it has holes.
func DiskBytes(info fs.FileInfo) uint64 {
	const block = 512 // unit of st_blocks
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(stat.Blocks) * block
	}
	return uint64(info.Size())
}
