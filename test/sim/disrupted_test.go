package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/test/chaos"
	"github.com/rowlock/rowlock/test/sim"
)

// disrupted adapts a simulated cluster to test/chaos.
type disrupted struct {
	cluster *sim.Cluster
	clients *sim.Program
}

func (d disrupted) Addrs() []string { return d.cluster.Addrs() }
func (d disrupted) Close() error    { return d.cluster.Close() }

func (d disrupted) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return d.clients.Dial(ctx, addr)
}

func (d disrupted) Start(ctx context.Context, members ...int) (err error) {
	if len(members) == 0 {
		members = []int{0, 1, 2}
	}
	for _, i := range members {
		d.cluster.Members[i].Start()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Minute, fmt.Errorf("the members %d are not ready after 10 minutes", members))
	defer cancel()
	for _, i := range members {
		err = errors.Join(err, d.cluster.Members[i].AwaitReady(ctx))
	}
	return err
}

func (d disrupted) Kill(i int) error {
	d.cluster.Members[i].Kill()
	return d.cluster.Members[i].Exit()
}

func (d disrupted) Stop(_ context.Context, i int) error { return d.cluster.Members[i].Stop() }
func (d disrupted) Wipe(i int) error                    { d.cluster.Members[i].Wipe(); return nil }

func (d disrupted) SetCut(_ context.Context, from, to int, cut bool) error {
	if link := d.cluster.Link(d.cluster.Members[from], d.cluster.Members[to]); cut {
		link.Cut()
	} else {
		link.Heal()
	}
	return nil
}

func (d disrupted) SetRate(_ context.Context, i int, bits uint64) error {
	m := d.cluster.Members[i]
	for _, peer := range d.cluster.Others(m) {
		d.cluster.Link(m, peer).SetRate(int64(bits / 8))
		d.cluster.Link(peer, m).SetRate(int64(bits / 8))
	}
	return nil
}

func (d disrupted) SetRoundTrip(_ context.Context, roundTrip time.Duration) error {
	for _, m := range d.cluster.Members {
		for _, peer := range d.cluster.Others(m) {
			d.cluster.Link(m, peer).SetDelay(max(roundTrip/2, memnet.DefaultDelay), roundTrip/10)
		}
	}
	return nil
}

func (d disrupted) SetClock(i int, offset time.Duration) error {
	d.cluster.Members[i].SetClock(offset)
	return nil
}

func (d disrupted) SetDiskDelay(i int, delay time.Duration) { d.cluster.Members[i].SetDiskDelay(delay) }

func (d disrupted) DelayedWrites() (n int64) {
	for _, m := range d.cluster.Members {
		n += m.DelayedWrites()
	}
	return n
}

func (d disrupted) Restore(ctx context.Context, at time.Time) (chaos.Cluster, error) {
	restored, err := d.cluster.Restore(ctx, at)
	return disrupted{restored, d.clients}, err
}
