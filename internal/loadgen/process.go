package loadgen

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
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

// ProcessCPU reads the CPU time that a process has used from /proc.
func ProcessCPU(pid int) (time.Duration, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, fmt.Errorf("reading the CPU time of process %d: %w", pid, err)
	}
	stat, err := process.Stat()
	if err != nil {
		return 0, fmt.Errorf("reading the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(stat.CPUTime() * float64(time.Second)), nil
}

// DiskBytes returns the disk space that a file occupies, which is less than its length if it is
// sparse.
func DiskBytes(info fs.FileInfo) uint64 {
	const block = 512 // unit of st_blocks
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(stat.Blocks) * block
	}
	return uint64(info.Size())
}
