package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/test/sim"
)

// recoveryTime limits each wait for progress once the faults have ended. The queues must have drained by that long after the last fault.
const recoveryTime = 2 * time.Minute

// Report describes a run.
type Report struct {
	Seconds float64        // of fake time
	Counts  map[string]int // how often each of Branches was reached
}

// run is the state of one seed.
type run struct {
	settings
	*sim.Cluster
	*ledger
	seed   uint64
	ctx    context.Context // cancelled by the first violation, which becomes its cause
	cancel context.CancelCauseFunc
	load   sync.WaitGroup
	pace   pace
	links  links

	overlap longlock.Mutex // held during a fault; exclusively if the fault must be alone
	busy    sync.Map       // the hosts whose process or disk a fault is affecting

	programs []*sim.Program // of the clients and the unary workers
	conns    []grpc.ClientConnInterface
	slots    []*workerSlot
	taps     sync.Map     // of the SDK's workers, by the name of the program
	started  atomic.Int64 // the number of those programs so far
	app      application

	holding  atomic.Bool // n0 starts with heldLevel
	damaging atomic.Bool // a member has a damaged disk, and has yet to heal
	calm     atomic.Bool // the faults have ended, so producers stop and workers behave
}

// Run plays a seed, and fails the test at the first violation.
func Run(t *testing.T, seed uint64) (report Report) {
	t.Helper()
	r := &run{settings: settingsOf(seed), seed: seed}
	r.holding.Store(r.heldLevel > 0)
	config := sim.Config{Seed: seed, Members: r.voters, Configure: r.configure, ConfigureClient: r.configureClient}
	sim.Run(t, config, func(t *testing.T, c *sim.Cluster) {
		c.Logf("settings: %+v", r.settings)
		began := time.Now()
		r.ctx, r.cancel = context.WithCancelCause(t.Context())
		r.Cluster, r.ledger = c, newLedger(r.ttl, r.violation)
		r.play()
		if err := context.Cause(r.ctx); err != nil {
			t.Errorf("violation: %v", err)
		}
		r.cancel(errors.New("the run has ended"))
		r.load.Wait()
		report = Report{Seconds: time.Since(began).Seconds(), Counts: r.branches(c.Log())}
	})
	return report
}

func (r *run) configureClient(p *sim.Program, c *client.Config) {
	c.RetryFor, c.AttemptTimeout = 10*time.Second, time.Second
	if tap, ok := r.taps.Load(p.String()); ok {
		c.DialOptions = []grpc.DialOption{grpc.WithChainStreamInterceptor(tap.(*sdkWorker).intercept)}
	}
}

// violation ends the run.
func (r *run) violation(format string, args ...any) {
	if r.ctx.Err() == nil {
		r.Logf("VIOLATION: "+format, args...)
		r.cancel(fmt.Errorf(format, args...))
	}
}

func (r *run) play() {
	for range r.standbys {
		r.Add().Start()
	}
	r.eachLink(r.memberHosts(), r.memberHosts(), func(l link) { r.setDelay(l, 0) })
	for _, m := range r.Members {
		m.SetDiskDelay(r.diskDelay)
	}
	r.load.Go(r.watchMembers)
	r.awaitHealthy()
	r.startClients()
	r.startWorkers()
	r.startSchedules()
	finishExtraLoad := r.startExtraLoad()
	r.sleep(r.ttl / 2)
	var lanes sync.WaitGroup
	for lane := range r.lanes {
		lanes.Go(func() { r.injectFaults(lane) })
	}
	lanes.Wait()
	r.Logf("the faults have ended")
	r.calm.Store(true)
	drainBy := time.Now().Add(recoveryTime)
	r.releaseLevel()
	r.awaitHealthy()
	r.checkExpiry()
	var extra sync.WaitGroup
	extra.Go(finishExtraLoad)
	r.awaitWithin(time.Until(drainBy), "all tasks to finish", r.drained)
	r.checkSchedules()
	extra.Wait()
	r.audit()
	r.checkLog()
}

func (r *run) startExtraLoad() (finish func()) {
	switch r.extraLoad {
	case mixedTasks:
		return r.startMixedLoad()
	case contests:
		return r.startContests()
	}
	return r.startOrders()
}

// await polls until cond returns nil. It is a violation if that takes longer than recoveryTime.
func (r *run) await(what string, cond func() error) { r.awaitWithin(recoveryTime, what, cond) }

func (r *run) awaitWithin(limit time.Duration, what string, cond func() error) {
	for began, poll := time.Now(), 10*time.Millisecond; r.ctx.Err() == nil; poll = min(2*poll, 250*time.Millisecond) {
		err := cond()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			r.violation("waited %s for %s: %v", limit, what, err)
		}
		r.sleep(poll)
	}
}

// sleep waits for d, and reports whether the run continues.
func (r *run) sleep(d time.Duration) bool { return sleep(r.ctx, d) }

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// pace makes the load dense while a fault begins or ends, and sparse otherwise, because fake time is cheap only while little happens.
type pace struct {
	mu      sync.Mutex // guards the fields below
	until   time.Time
	hurried chan struct{} // closed by hurry; nil if nobody waits
}

// hurry makes the load dense for the time that an election takes.
func (p *pace) hurry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hurried != nil {
		close(p.hurried)
	}
	p.until, p.hurried = time.Now().Add(1200*time.Millisecond), nil
}

// rest waits for a random time of up to dense or sparse. It returns false if ctx is done first.
func (p *pace) rest(ctx context.Context, dense, sparse time.Duration) bool {
	p.mu.Lock()
	if p.hurried == nil {
		p.hurried = make(chan struct{})
	}
	until, hurried := p.until, p.hurried
	p.mu.Unlock()
	if time.Now().After(until) {
		select {
		case <-time.After(rand.N(sparse)):
			return ctx.Err() == nil
		case <-hurried:
		case <-ctx.Done():
		}
	}
	return sleep(ctx, rand.N(dense))
}
