package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Stop implements Cluster.
func (c *processes) Stop(ctx context.Context, i int) error {
	n := c.Node(i)
	if early := exitError(n); early != nil {
		return fmt.Errorf("member %s: %w", name(i), early)
	}
	c.expectExit(i)
	if err := n.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if code, err := n.Wait(ctx); err != nil || code != 0 {
		return errors.Join(fmt.Errorf("stop %s: exit code %d", name(i), code), err, exitError(n))
	}
	return c.saveLog(i, n)
}

// Wipe implements Cluster.
func (c *processes) Wipe(i int) error { return os.RemoveAll(c.Members[i].DataDir) }

// SetCut implements Cluster.
func (c *processes) SetCut(ctx context.Context, from, to int, cut bool) error {
	if cut {
		return c.network.cut(ctx, from, to)
	}
	return c.network.heal(ctx, from, to)
}

// SetRate implements Cluster.
func (c *processes) SetRate(ctx context.Context, i int, rate uint64) error {
	if rate == 0 {
		return c.network.unthrottle(ctx, i)
	}
	return c.network.throttle(ctx, i, rate)
}

// SetRoundTrip implements Cluster. It must not be called concurrently.
func (c *processes) SetRoundTrip(ctx context.Context, d time.Duration) error {
	c.network.setRoundTrip(d)
	if c.diverted == (d > 0) {
		return nil
	}
	if c.diverted = d > 0; c.diverted {
		return c.network.divert(ctx, "add")
	}
	return c.network.divert(ctx, "del")
}

// SetClock implements Cluster.
func (c *processes) SetClock(i int, offset time.Duration) error {
	path := c.file(i, "clock")
	return errors.Join(os.WriteFile(path+".new", []byte(offset.String()), 0o600), os.Rename(path+".new", path))
}

// SetDiskDelay implements Cluster.
func (c *processes) SetDiskDelay(i int, d time.Duration) { c.disks.setDelay(i, d) }

// DelayedWrites implements Cluster.
func (c *processes) DelayedWrites() int64 { return c.disks.delayed.Load() }

// Restore implements Cluster.
func (c *processes) Restore(ctx context.Context, at time.Time) (Cluster, error) {
	dir, err := os.MkdirTemp(filepath.Dir(c.dir), "beside-")
	if err != nil {
		return nil, err
	}
	restored, err := newProcesses(nil, c.Binary, dir, c.logs)
	if err != nil {
		return nil, err
	}
	args := []string{"backup", "restore", "--from", c.archives, "--to-time", at.UTC().Format(time.RFC3339Nano), "--yes"}
	for i, m := range restored.Members {
		args = append(args, "--member", fmt.Sprintf("%s=%s=%s", name(i), m.Raft, m.DataDir))
	}
	a, err := c.command(ctx, 0, args...)
	if err == nil && a.code != 0 {
		err = fmt.Errorf("restore a second cluster: exit code %d: %s%s", a.code, a.stdout, a.stderr)
	}
	return temporary{restored}, err
}

// temporary is a cluster whose data is deleted when it is closed.
type temporary struct{ *processes }

func (c temporary) Close() error { return errors.Join(c.processes.Close(), os.RemoveAll(c.dir)) }
