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

// clock is how moments are shown.
const clock = "15:04:05.000"

// run is one run.
type run struct {
	config
	ctx    context.Context // ends at the first breach, with it as the cause
	cancel context.CancelCauseFunc
	began  time.Time

	cluster *testCluster
	client  *client.Client // of audits and unary workers
	ledger  *ledger
	tally   *tally
	dest    string // of backups and archives

	hands [size]sync.Mutex // whoever harms a member has its own
	wires sync.Mutex       // whoever cuts members off has it

	ballast sync.Mutex // held while memory is being filled and freed

	resumed   time.Time       // when the group was last resumed: moments before are in other timelines
	timelines map[string]bool // that restores have begun
	restoring atomic.Bool     // a restore is under way that the ledger doesn't know yet
	beside    int             // groups that were restored beside
	leftOut   error           // why some faults aren't possible here; nil: all are

	mu  sync.Mutex // guards out
	out io.Writer
}

func newRun(ctx context.Context, c config, out io.Writer) *run {
	r := &run{config: c, began: time.Now(), ledger: newLedger(), tally: newTally(), dest: filepath.Join(c.dir, "archives"), timelines: map[string]bool{}, out: out}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	return r
}

// say writes a line with the time since the beginning.
func (r *run) say(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "%7.1f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// breach ends the run because of what must not be.
func (r *run) breach(err error) { r.cancel(err) }

// play does all of it.
func (r *run) play() (err error) {
	r.say("chaos %s in %s", r.flags(), r.dir)
	if r.single {
		return r.playSingle()
	}
	if err := r.found("--archive-to", r.dest, "--archive-every", "1s", "--session-ttl", "6s", "--vacuum-min-size", "1MiB"); err != nil {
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
	r.resumed = time.Now() // no restore takes the schedule away
	if err == nil {
		err = r.steps()
	}
	if err == nil {
		err = r.finish(l)
	}
	if cause := context.Cause(r.ctx); cause != nil {
		return cause // what ended the run, rather than what followed from that
	}
	return err
}

// steps does steps until the time is over, or the plan is done.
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
		if s.apart && r.cluster.network == nil {
			r.say("LEFT OUT: %s", s.name)
			r.tally.add("LEFT OUT: step " + s.name)
			continue
		}
		if err := s.do(r, random); err != nil {
			return fmt.Errorf("step %d, %s: %w", n, s.name, err)
		}
		r.tally.add("step " + s.name)
		if err := r.cluster.alive(); err != nil {
			return fmt.Errorf("behind step %d, %s: %w", n, s.name, err)
		}
	}
}

// summarize tells what was done.
func (r *run) summarize() {
	if !r.single {
		accepted, completed := r.ledger.counts()
		r.say("%d enqueues and %d completions are in the ledger; done:", accepted, completed)
	}
	r.tally.print(r.out)
}
