package main

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"github.com/rowlock/rowlock/internal/loadgen"
)

const probePause = 200 * time.Millisecond

// probe repeatedly fsyncs one block on the server's disk. A server cannot acknowledge anything while the disk stalls or the machine is
// paused, and the probe detects both without involving the server.
type probe struct {
	stopping chan struct{}
	ended    chan error

	mu      sync.Mutex
	longest time.Duration
}

func startProbe(dir string) (*probe, error) {
	file, err := os.Create(filepath.Join(dir, "probe"))
	if err != nil {
		return nil, err
	}
	p, block := &probe{stopping: make(chan struct{}), ended: make(chan error, 1)}, make([]byte, 4096)
	go func() {
		err := p.run(func() error {
			_, err := file.WriteAt(block, 0)
			return errors.Join(err, file.Sync())
		})
		p.ended <- errors.Join(err, file.Close())
	}()
	return p, nil
}

// run calls write periodically, and measures each call from its scheduled time.
func (p *probe) run(write func() error) error {
	for {
		due := time.Now().Add(probePause)
		select {
		case <-p.stopping:
			return nil
		case <-time.After(probePause):
		}
		if err := write(); err != nil {
			return err
		}
		p.mu.Lock()
		p.longest = max(p.longest, time.Since(due))
		p.mu.Unlock()
	}
}

// takeLongest returns the longest write since the previous call.
func (p *probe) takeLongest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	longest := p.longest
	p.longest = 0
	return longest
}

func (p *probe) stop() error {
	close(p.stopping)
	return <-p.ended
}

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

// readCPU returns the cumulative CPU times.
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
