package main

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"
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

// run times each write from when it was due.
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
