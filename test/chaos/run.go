package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/longlock"
)

// timeFormat is the format of times in the output.
const timeFormat = "15:04:05.000"

// run is the state of one chaos run.
type run struct {
	config
	ctx    context.Context // canceled at the first violation, which becomes its cause
	cancel context.CancelCauseFunc
	began  time.Time

	*pace
	say func(format string, args ...any)

	cluster   *connected
	processes *processes     // nil in a simulation
	client    *client.Client // used by audits and unary workers
	ledger    *ledger
	tally     *tally
	dest      string // the destination of backups and the log archive

	memberLocks   [size]longlock.Mutex // held while a fault affects that member
	partitionLock longlock.Mutex       // held during a network partition or delay
	clockLock     longlock.Mutex       // held while a member's clock is wrong
	linkLock      longlock.Mutex       // held while a link is slow
	diskLock      longlock.Mutex       // held while disks are slow

	names atomic.Int64 // see unique

	ballast longlock.Mutex // held while memory is being filled and freed

	resumed   time.Time       // when the cluster was last resumed; earlier times belong to other timelines
	timelines map[string]bool // the IDs of the timelines seen after restores
	restoring atomic.Bool     // set while a restore may be missing from the ledger
	met       requirement     // the requirements that this run meets
	leftOut   error           // why some faults are unavailable on this machine; may be nil
}

func newRun(ctx context.Context, c config, say func(string, ...any)) *run {
	r := &run{config: c, began: time.Now(), ledger: newLedger(), tally: newTally(), dest: filepath.Join(c.dir, "archives"), timelines: map[string]bool{}, pace: newPace(1), say: say}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	return r
}

// violation ends the run with a violation.
func (r *run) violation(err error) { r.cancel(err) }

func (r *run) violationIf(err error) {
	if err != nil {
		r.violation(err)
	}
}

// play starts the cluster and the load, runs the steps, and performs the final checks.
func (r *run) play() (err error) {
	r.say("chaos %s in %s", r.flags(), r.dir)
	if r.single {
		return r.playSingle()
	}
	if err := r.createCluster("--archive-to", r.dest, "--archive-every", "1s", "--session-ttl", "6s", "--vacuum-min-size", "1MiB"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close(err != nil)) }()
	if err := r.cluster.Start(r.ctx); err != nil {
		return err
	}
	r.met |= needsArchive
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	l, err := r.startLoad(r.ctx)
	defer l.end()
	if err == nil {
		err = r.steps()
	}
	if err == nil {
		err = l.finish()
	}
	if err == nil {
		err = firstError(r.checkHashes, r.checkBackups, r.processes.checkAlive)
	}
	if cause := context.Cause(r.ctx); cause != nil {
		return cause // report the violation, not the errors that it caused
	}
	return err
}

// steps runs steps until the time is up or the plan is done.
func (r *run) steps() error {
	for n := 0; ; n++ {
		random := rand.New(rand.NewPCG(r.seed, uint64(n)))
		s := pick(random, func(s *step) int { return s.long })
		if len(r.plan) > 0 {
			if n == len(r.plan) {
				return nil
			}
			s = stepNamed(r.plan[n])
		}
		if time.Since(r.began) >= r.length {
			return nil
		}
		if !pause(r.ctx, time.Duration(300+random.IntN(2200))*time.Millisecond) {
			return context.Cause(r.ctx)
		}
		if !r.meets(s.needs) {
			r.say("LEFT OUT: %s", s.name)
			r.tally.add("LEFT OUT: step " + s.name)
			continue
		}
		if err := r.count("step "+s.name, s.do(r, random)); err != nil {
			return fmt.Errorf("step %d, %s: %w", n, s.name, err)
		}
		if err := r.processes.checkAlive(); err != nil {
			return fmt.Errorf("after step %d, %s: %w", n, s.name, err)
		}
	}
}

// count counts a step or fault that ended with err, and returns err if it is a violation. A fault that causes a violation is counted too.
func (r *run) count(what string, err error) error {
	if errors.Is(err, errNotInjected) {
		r.say("%s: %s", what, err)
		return nil
	}
	r.tally.add(what)
	return err
}

// summarize prints the run's counts.
func (r *run) summarize() {
	if !r.single {
		accepted, completed := r.ledger.counts()
		r.say("%d enqueues and %d completions are in the ledger; done:", accepted, completed)
	}
	r.tally.print(os.Stdout)
}

// simulated reports whether the run is in fake time.
func (r *run) simulated() bool { return r.processes == nil }

// firstError calls the checks in order until one fails.
func firstError(checks ...func() error) error {
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}
