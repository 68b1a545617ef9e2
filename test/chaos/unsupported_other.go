//go:build !linux

package chaos

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

func runIsolated() (code int, ran bool) { return 0, false }

// isolatedNetwork is available only on Linux.
type isolatedNetwork struct{}

func newIsolatedNetwork(context.Context) (*isolatedNetwork, error) {
	return nil, errors.New("the steps that need network namespaces and small disks are left out: only Linux has them")
}

func (*isolatedNetwork) cut(context.Context, int, int) error  { return errors.ErrUnsupported }
func (*isolatedNetwork) heal(context.Context, int, int) error { return errors.ErrUnsupported }
func (*isolatedNetwork) mount(int, string) error              { return errors.ErrUnsupported }
func (*isolatedNetwork) fill(context.Context, int) error      { return errors.ErrUnsupported }
func (*isolatedNetwork) empty(int) error                      { return errors.ErrUnsupported }
func (*isolatedNetwork) end(string) error                     { return errors.ErrUnsupported }

func (*isolatedNetwork) throttle(context.Context, int, uint64) error { return errors.ErrUnsupported }
func (*isolatedNetwork) unthrottle(context.Context, int) error       { return errors.ErrUnsupported }

func (*isolatedNetwork) openDelayLine(context.Context) error  { return errors.ErrUnsupported }
func (*isolatedNetwork) divert(context.Context, string) error { return errors.ErrUnsupported }
func (*isolatedNetwork) setRoundTrip(time.Duration)           {}

func addressOf(int) string { return "" }

// slowDisks is available only on Linux.
type slowDisks struct{ delayed atomic.Int64 }

func newSlowDisks(string, func(error)) (*slowDisks, error) { return nil, errors.ErrUnsupported }

func (*slowDisks) setDelay(int, time.Duration) {}
