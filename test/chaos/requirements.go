package main

import (
	"errors"
	"fmt"
	"slices"
)

// requirement is what a step or fault needs besides a cluster.
type requirement int

const (
	needsNothing   requirement = iota
	needsIsolation             // an isolatedNetwork
	needsThrottle              // an isolatedNetwork whose links can be throttled
	needsTestClock             // a binary whose clock can be shifted
	needsDelay                 // an isolatedNetwork with a delay line
	needsSlowDisks             // a kernel that supports slowDisks
)

// errNotInjected means that a step or fault missed the moment that it was waiting for. That is no violation, but it must not be counted.
var errNotInjected = errors.New("the moment for the fault was missed")

// findRequirements records which requirements this machine and binary meet, and why they do not meet the others.
func (r *run) findRequirements(isolation error) {
	r.met = map[requirement]bool{needsIsolation: isolation == nil, needsTestClock: hasTestClock(r.binary)}
	r.leftOut = isolation
	if isolation == nil {
		if err := errors.Join(r.cluster.network.throttle(r.ctx, 0, mbit), r.cluster.network.unthrottle(r.ctx, 0)); err != nil {
			r.leftOut = errors.Join(errors.New("slow links are left out"), err)
		}
	}
	r.met[needsThrottle] = r.leftOut == nil
	if isolation == nil {
		r.prepare(needsDelay, "delayed links", func() error { return r.cluster.network.openDelayLine(r.ctx) })
	}
	r.prepare(needsSlowDisks, "slow fsyncs", func() (err error) {
		r.disks, err = newSlowDisks(r.cluster.dir, r.cancel)
		return err
	})
	if !r.met[needsTestClock] {
		r.leftOut = errors.Join(r.leftOut, errors.New("wrong clocks are left out: build the binary with -tags faultinject"))
	}
	if r.leftOut != nil {
		r.say("%s", r.leftOut)
	}
}

// prepare sets up a requirement, unless the plan has no use for it.
func (r *run) prepare(need requirement, faults string, setUp func() error) {
	if len(r.plan) > 0 && !slices.ContainsFunc(r.plan, func(step string) bool { return stepNamed(step).needs == need }) {
		return
	}
	err := setUp()
	if r.met[need] = err == nil; err != nil {
		r.leftOut = errors.Join(r.leftOut, fmt.Errorf("%s are left out: %w", faults, err))
	}
}

func (r *run) meets(need requirement) bool { return need == needsNothing || r.met[need] }
