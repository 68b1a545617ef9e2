package main

import (
	"os"

	"github.com/prometheus/procfs"

	"github.com/rowlock/rowlock/internal/loadgen"
)

// cpuTimes holds CPU times in seconds. The load generator does the same work for every task, so its CPU time indicates the machine's
// speed. If only the server's CPU time rises, the cause is in the server.
type cpuTimes struct {
	Server    float64 `json:"server_cpu_seconds"`
	Generator float64 `json:"generator_cpu_seconds"`
	Steal     float64 `json:"steal_seconds"` // withheld by the hypervisor, from all cores together
}

// add returns c plus factor times o.
func (c cpuTimes) add(o cpuTimes, factor float64) cpuTimes {
	return cpuTimes{c.Server + factor*o.Server, c.Generator + factor*o.Generator, c.Steal + factor*o.Steal}
}

// readCPU returns the totals so far.
func readCPU(serverPID int) (times cpuTimes, err error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return times, err
	}
	for into, pid := range map[*float64]int{&times.Server: serverPID, &times.Generator: os.Getpid()} {
		used, err := loadgen.ProcessCPU(pid)
		if err != nil {
			return times, err
		}
		*into = used.Seconds()
	}
	machine, err := fs.Stat()
	times.Steal = machine.CPUTotal.Steal
	return times, err
}
