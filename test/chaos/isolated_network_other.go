//go:build !linux

package main

import (
	"context"
	"errors"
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
func (*isolatedNetwork) fill(int) error                       { return errors.ErrUnsupported }
func (*isolatedNetwork) empty(int) error                      { return errors.ErrUnsupported }
func (*isolatedNetwork) end(string) error                     { return errors.ErrUnsupported }

func (*isolatedNetwork) throttle(context.Context, int, uint64) error { return errors.ErrUnsupported }
func (*isolatedNetwork) unthrottle(context.Context, int) error       { return errors.ErrUnsupported }

func addressOf(int) string { return "" }
