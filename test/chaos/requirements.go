package chaos

import (
	"errors"
	"fmt"
	"slices"
)

// requirement is a set of capabilities that a step needs besides a cluster.
type requirement int

const needsNothing requirement = 0

const (
	needsProcesses requirement = 1 << iota // real processes, not a simulation
	needsCuts                              // links that can be cut; processes need an isolatedNetwork
	needsThrottle                          // links that can be throttled
	needsDelay                             // links that can be delayed
	needsTestClock                         // clocks that can be shifted
	needsSlowDisks                         // fsyncs that can be delayed
	needsArchive                           // a log archive, and the ledger of a long run
	needsFullLevel                         // a feature level that is not held
)

// errNotInjected means that a step or fault missed the moment that it was waiting for. That is no violation, but it must not be counted.
var errNotInjected = errors.New("the moment for the fault was missed")

// findRequirements records which requirements this machine and binary meet, and why they do not meet the others.
func (r *run) findRequirements(isolation error) {
	r.met, r.leftOut = needsProcesses|needsFullLevel, isolation
	if isolation == nil {
		r.met |= needsCuts
		r.prepare(needsThrottle, "slow links", func() error {
			return errors.Join(r.processes.SetRate(r.ctx, 0, mbit), r.processes.SetRate(r.ctx, 0, 0))
		})
		r.prepare(needsDelay, "delayed links", func() error { return r.processes.network.openDelayLine(r.ctx) })
	}
	r.prepare(needsSlowDisks, "slow fsyncs", func() (err error) {
		r.processes.disks, err = newSlowDisks(r.processes.dir, r.cancel)
		return err
	})
	if hasTestClock(r.binary) {
		r.met |= needsTestClock
	} else {
		r.leftOut = errors.Join(r.leftOut, errors.New("wrong clocks are left out: build the binary with -tags faultinject"))
	}
	if r.leftOut != nil {
		r.say("%s", r.leftOut)
	}
}

// prepare sets up a requirement, unless the plan has no use for it.
func (r *run) prepare(need requirement, faults string, setUp func() error) {
	uses := func(step string) bool { return stepNamed(step).needs&need != 0 }
	if need != needsThrottle && len(r.plan) > 0 && !slices.ContainsFunc(r.plan, uses) { // snapshot transfers are throttled if possible
		return
	}
	if err := setUp(); err != nil {
		r.leftOut = errors.Join(r.leftOut, fmt.Errorf("%s are left out: %w", faults, err))
	} else {
		r.met |= need
	}
}

func (r *run) meets(need requirement) bool { return r.met&need == need }
