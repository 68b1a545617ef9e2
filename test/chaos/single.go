package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/cluster"
	"github.com/rowlock/rowlock/test/faultproxy"
	"github.com/rowlock/rowlock/test/history"
)

const (
	// lanes is the number of concurrent faults with -single.
	lanes = 2
	// maxMissed is the number of faults that may miss their moment before a history without a fault gives up.
	maxMissed = 3
)

// errHarness marks a failure that says nothing about the cluster.
var errHarness = errors.New("error of the harness")

// single is a short run on independent tasks. It records every call and its response, and checks that the history is linearizable.
type single struct {
	*run
	history  *history.History
	load     singleLoad
	journals journalLoad
	sdk      sdkLoad
	proxies  []*faultproxy.Proxy // closed after the load has ended
	report   report
	overlap  sync.RWMutex // held during a fault; exclusively if the fault must be alone

	ready            time.Time    // when startup ended
	injected, missed atomic.Int64 // count faults
}

// report is the result that test/linearizability reads.
type report struct {
	Seed          uint64         `json:"seed"`
	Seconds       float64        `json:"seconds"`
	Faults        map[string]int `json:"faults"`
	Counts        map[string]int `json:"counts"` // what the load did
	LeaderChanges int            `json:"leader_changes"`
	Tasks         int            `json:"tasks"`
	Operations    int            `json:"operations"`
	Violation     string         `json:"violation,omitempty"`
	Timeout       string         `json:"timeout,omitempty"`
	Error         string         `json:"error,omitempty"`
	LeftOut       string         `json:"left_out,omitempty"`
}

// record files err, which may be nil, as an error of the harness, a timeout of the harness or a violation. It returns err with that label.
func (r *report) record(err error) error {
	field := &r.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errHarness):
	case errors.Is(err, cluster.ErrTimeout):
		field, err = &r.Timeout, fmt.Errorf("timeout of the harness: %w", err)
	case errors.Is(err, context.Canceled): // the run was interrupted
	default:
		field, err = &r.Violation, fmt.Errorf("violation: %w", err)
	}
	*field = strings.TrimSpace(*field + "\n" + err.Error())
	return err
}

// playSingle performs a run with -single and writes its report.
func (r *run) playSingle() error {
	s := &single{run: r, history: history.New()}
	err := s.playAndCheck()
	s.report.Seed, s.report.Seconds = r.seed, time.Since(r.began).Seconds()
	s.report.Faults, s.report.Counts = map[string]int{}, r.tally.counts()
	for _, f := range allFaults() {
		if s.possible(&f) {
			s.report.Faults[f.name] = s.report.Counts[f.name] // even 0, so that the table shows which faults were never injected
			delete(s.report.Counts, f.name)
		}
	}
	if r.leftOut != nil {
		s.report.LeftOut = r.leftOut.Error()
	}
	if r.reportTo == "" {
		return err
	}
	text, bad := json.Marshal(&s.report)
	if bad == nil {
		bad = os.WriteFile(r.reportTo, text, 0o600)
	}
	return errors.Join(err, bad)
}

// playAndCheck checks the history and the members' logs however the run ends, so that a timeout hides no violation.
func (s *single) playAndCheck() error {
	if err := s.createCluster("--session-ttl", singleSessionTTL.String()); err != nil {
		return s.report.record(fmt.Errorf("%w: %w", errHarness, err))
	}
	err := s.play()
	for _, proxy := range s.proxies {
		proxy.Close()
	}
	err = errors.Join(s.report.record(cmp.Or(context.Cause(s.ctx), err)), s.report.record(s.checkHistory()))
	return errors.Join(err, s.report.record(s.close(err != nil)))
}

func (s *single) play() error {
	if !slices.ContainsFunc(allFaults(), func(f fault) bool { return s.possible(&f) }) {
		return errors.Join(fmt.Errorf("%w: none of the selected faults is possible", errHarness), s.leftOut)
	}
	s.cluster.memoryLimit.Store(singleMemoryLimit)
	if err := s.cluster.Start(s.ctx); err != nil {
		return err
	}
	if err := s.cluster.awaitHealthy(s.ctx); err != nil {
		return err
	}
	s.load.begin(s)
	defer s.load.end()
	s.journals.begin(s)
	if err := s.sdk.begin(s); err != nil {
		return fmt.Errorf("%w: %w", errHarness, err)
	}
	events := &watcher{caller: s.caller(0), states: map[string]rowlockv1.Task_State{}}
	watching, unwatch := context.WithCancel(s.ctx)
	var follows sync.WaitGroup
	follows.Go(func() { events.follow(watching) })
	defer func() { unwatch(); follows.Wait() }()
	if err := s.runLanes(); err != nil {
		return err
	}
	return s.finish(events)
}

// runLanes injects faults for the length of the history, counted from now.
func (s *single) runLanes() error {
	s.ready = time.Now()
	var running sync.WaitGroup
	for lane := range uint64(lanes) {
		running.Go(func() { s.injectFaults(lane) })
	}
	running.Wait()
	if s.ctx.Err() == nil && s.injected.Load() == 0 {
		return fmt.Errorf("%w: no fault was injected in %s", errHarness, s.length)
	}
	return context.Cause(s.ctx)
}

// timeIsUp reports whether no more faults may begin. A history whose only faults missed their moment gets more time.
func (s *single) timeIsUp() bool {
	missed := s.missed.Load()
	return s.ctx.Err() != nil || time.Since(s.ready) >= s.length && (s.injected.Load() > 0 || missed == 0 || missed >= maxMissed)
}

// injectFaults injects one fault after another until the time is up.
func (s *single) injectFaults(lane uint64) {
	for n := uint64(0); !s.timeIsUp(); n++ {
		random := rand.New(rand.NewPCG(s.seed, lane<<32|n))
		f := pickFault(random, s.possible)
		pause(s.ctx, 100*time.Millisecond+upTo(random, 600*time.Millisecond))
		s.inject(f, random)
	}
}

// inject injects a fault when the other lanes allow it, unless the time is up by then.
func (s *single) inject(f *fault, random *rand.Rand) {
	lock := s.overlap.RLocker()
	if f.alone {
		lock = &s.overlap
	}
	lock.Lock()
	defer lock.Unlock()
	if s.timeIsUp() {
		return
	}
	err := f.do(s.run, random)
	if errors.Is(err, errNotInjected) {
		s.missed.Add(1)
	} else {
		s.injected.Add(1)
	}
	if err := s.count(f.name, err); err != nil {
		s.cancel(fmt.Errorf("%s: %w", f.name, err)) // before another lane finds the cluster in this state
	}
}

// possible reports whether a fault is available on this machine and selected by -plan and -without.
func (s *single) possible(f *fault) bool {
	for word := range strings.SplitSeq(s.without, ",") {
		if word != "" && strings.Contains(f.name, word) {
			return false
		}
	}
	return s.meets(f.needs) && (len(s.plan) == 0 || slices.Contains(s.plan, f.step))
}

// finish stops the load and runs the final checks.
func (s *single) finish(events *watcher) error {
	s.journals.stop()
	s.sdk.stop()
	if err := s.checkHealed(); err != nil {
		return err
	}
	if err := s.cluster.awaitHealthy(s.ctx); err != nil {
		return err
	}
	if err := cmp.Or(s.sdk.finish(s.run), s.journals.finish(s.run)); err != nil {
		return err
	}
	fenced := until(s.ctx, recoveryTimeout, func(context.Context) bool { return s.tally.counts()[lateOutcomes] > 0 })
	s.load.end()
	if err := s.checkSessionsExpire(); err != nil { // an expiry after the audit would change the tasks' states
		return err
	}
	if fenced != nil {
		return fmt.Errorf("send an outcome under an expired lease: %w", fenced)
	}
	found, err := s.auditAll(s.ctx, "the end")
	if err != nil {
		return err
	}
	return cmp.Or(events.caughtUp(s.ctx, found), s.checkHashes())
}

// checkHistory checks that the history is linearizable. The load must have ended.
func (s *single) checkHistory() error {
	r := s.history.Check()
	s.report.Tasks, s.report.Operations = r.Tasks, r.Operations
	s.say("%d operations on %d tasks, %d changes of the leader", r.Operations, r.Tasks, s.report.LeaderChanges)
	if len(r.Violations) == 0 && r.Undecided > 0 {
		return fmt.Errorf("%w: %w", cluster.ErrTimeout, r.Err())
	}
	return r.Err()
}

// createCluster creates the run's cluster, in an isolatedNetwork if possible.
func (r *run) createCluster(flags ...string) (err error) {
	dir, logs := filepath.Join(r.dir, "group"), filepath.Join(r.dir, "logs")
	for _, d := range []string{dir, logs, r.dest} {
		if err := os.MkdirAll(d, 0o750); err != nil {
			return err
		}
	}
	network, isolation := newIsolatedNetwork(r.ctx)
	if r.cluster, err = newCluster(network, r.binary, dir, logs, flags...); err != nil {
		return err
	}
	r.findRequirements(isolation)
	return nil
}

// close stops the cluster. If the run failed or -keep is set, it copies the members' temporary disks before unmounting them.
func (r *run) close(wrong bool) error {
	err := r.cluster.end()
	if r.cluster.network == nil {
		return err
	}
	keep := ""
	if r.keep || wrong || err != nil || r.ctx.Err() != nil {
		keep = filepath.Join(r.dir, "kept")
	}
	return errors.Join(err, r.cluster.network.end(keep))
}
