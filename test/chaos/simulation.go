package chaos

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Simulation is a run on a simulated cluster. It injects the faults of -single under all loads at once, and performs all checks that
// need no command.
type Simulation struct {
	Seed uint64
	// Length is the time for which faults are injected.
	Length time.Duration
	// Pace divides the rate of the load and of the faults, and must be at least 1.
	Pace int
	// Archives is the directory to which the members archive the log.
	Archives string
	// LevelHeld means that the feature level may stay below the highest one. Loads then wait for the level that they need.
	LevelHeld bool
	// Log returns the logs of all members so far.
	Log func() string
	// Logf receives the events of the run.
	Logf func(format string, args ...any)
}

// SessionTTL returns the session TTL that the members must have.
func (sim Simulation) SessionTTL() time.Duration { return newPace(sim.Pace).scaled(singleSessionTTL) }

// Run disrupts a running cluster, inside a testing/synctest bubble. It returns the first violation, and leaves the cluster running.
func (sim Simulation) Run(ctx context.Context, c Cluster) (report Report, err error) {
	r := newRun(ctx, config{single: true, seed: sim.Seed, length: sim.Length}, sim.Logf)
	defer r.cancel(nil)
	r.pace, r.dest = newPace(sim.Pace), sim.Archives
	r.met = needsCuts | needsThrottle | needsTestClock | needsDelay | needsSlowDisks | needsArchive | needsFullLevel
	if sim.LevelHeld {
		r.met &^= needsFullLevel
	}
	if r.cluster, err = r.connect(c); err != nil {
		return report, err
	}
	defer r.cluster.disconnect()
	s := newSingle(r)
	err = s.play()
	err = errors.Join(s.report.record(cmp.Or(context.Cause(r.ctx), err)), s.report.record(s.checkHistory()),
		s.report.record(checkLog("of the simulation", sim.Log())))
	s.completeReport()
	return s.report, err
}
