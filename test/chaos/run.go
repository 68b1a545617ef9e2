package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
)

// timeFormat is the format of times in the output.
const timeFormat = "15:04:05.000"

// run is the state of one chaos run.
type run struct {
	config
	ctx    context.Context // canceled at the first violation, which becomes its cause
	cancel context.CancelCauseFunc
	began  time.Time

	cluster *testCluster
	client  *client.Client // used by audits and unary workers
	disks   *slowDisks     // nil unless needsSlowDisks is met
	ledger  *ledger
	tally   *tally
	dest    string // the destination of backups and the log archive

	memberLocks   [size]sync.Mutex // held while a fault affects that member
	partitionLock sync.Mutex       // held during a network partition or delay
	clockLock     sync.Mutex       // held while a member's clock is wrong
	linkLock      sync.Mutex       // held while a link is slow
	diskLock      sync.Mutex       // held while disks are slow

	names atomic.Int64 // see unique

	ballast sync.Mutex // held while memory is being filled and freed

	resumed   time.Time       // when the cluster was last resumed; earlier times belong to other timelines
	timelines map[string]bool // the IDs of the timelines seen after restores
	restoring atomic.Bool     // set while a restore may be missing from the ledger
	beside    int             // the number of second clusters restored so far
	met       map[requirement]bool
	leftOut   error // why some faults are unavailable on this machine; may be nil

	mu  sync.Mutex // guards out
	out io.Writer
}

func newRun(ctx context.Context, c config, out io.Writer) *run {
	r := &run{config: c, began: time.Now(), ledger: newLedger(), tally: newTally(), dest: filepath.Join(c.dir, "archives"), timelines: map[string]bool{}, out: out}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	return r
}

// say prints a line, prefixed with the elapsed time.
func (r *run) say(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "%7.1f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// violation ends the run with a violation.
func (r *run) violation(err error) { r.cancel(err) }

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
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	if r.client, err = client.New(client.Config{Addrs: r.cluster.Addrs()}); err != nil {
		return err
	}
	defer r.client.Close()
	l, err := r.startLoad(r.ctx)
	if l != nil {
		defer l.end()
	}
	r.resumed = time.Now() // restore points must follow the creation of the schedule
	if err == nil {
		err = r.steps()
	}
	if err == nil {
		err = r.finish(l)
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
		s := pick(random)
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
		if err := r.cluster.checkAlive(); err != nil {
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
	r.tally.print(r.out)
}
