package main

import (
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
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/history"
)

// lanes is the number of concurrent faults with -single.
const lanes = 2

// single is a short run on independent tasks. It records every call and its response, and checks that the history is linearizable.
type single struct {
	*run
	history  *history.History
	load     singleLoad
	journals journalLoad
	report   report
	overlap  sync.RWMutex // held during a fault; exclusively if the fault must be alone
}

// report is the result that test/linearizability reads.
type report struct {
	Seed          uint64         `json:"seed"`
	Seconds       float64        `json:"seconds"`
	Faults        map[string]int `json:"faults"`
	LeaderChanges int            `json:"leader_changes"`
	Tasks         int            `json:"tasks"`
	Operations    int            `json:"operations"`
	Violation     string         `json:"violation,omitempty"`
	LeftOut       string         `json:"left_out,omitempty"`
}

// playSingle performs a run with -single and writes its report.
func (r *run) playSingle() error {
	s := &single{run: r, history: history.New()}
	err := s.play()
	if cause := context.Cause(r.ctx); cause != nil {
		err = cause
	}
	s.report.Seed, s.report.Seconds, s.report.Faults = r.seed, time.Since(r.began).Seconds(), r.tally.counts()
	for _, f := range allFaults() {
		if s.possible(&f) {
			s.report.Faults[f.name] += 0 // so that the table shows which faults were never injected
		}
	}
	if err != nil {
		s.report.Violation = err.Error()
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

func (s *single) play() (err error) {
	if err := s.createCluster("--session-ttl", "60s"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(err != nil)) }()
	if !slices.ContainsFunc(allFaults(), func(f fault) bool { return s.possible(&f) }) {
		return errors.Join(errors.New("none of the selected faults is possible"), s.leftOut)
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
	events := &watcher{caller: s.caller(0), states: map[string]rowlockv1.Task_State{}}
	watching, unwatch := context.WithCancel(s.ctx)
	var follows, troubles sync.WaitGroup
	follows.Go(func() { events.follow(watching) })
	defer func() { unwatch(); follows.Wait() }()
	errs := make([]error, lanes)
	for lane := range lanes {
		troubles.Go(func() {
			if errs[lane] = s.injectFaults(uint64(lane)); errs[lane] != nil {
				s.violation(errs[lane])
			}
		})
	}
	troubles.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return s.finish(events)
}

// injectFaults injects one fault after another until the time is up.
func (s *single) injectFaults(lane uint64) error {
	for n := uint64(0); ; n++ {
		random := rand.New(rand.NewPCG(s.seed, lane<<32|n))
		f := pickFault(random, s.possible)
		if !pause(s.ctx, 100*time.Millisecond+upTo(random, 600*time.Millisecond)) || time.Since(s.began) >= s.length {
			return context.Cause(s.ctx)
		}
		if err := s.inject(f, random); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
}

// inject injects a fault when the other lanes allow it, unless the time is up by then.
func (s *single) inject(f *fault, random *rand.Rand) error {
	lock := s.overlap.RLocker()
	if f.alone {
		lock = &s.overlap
	}
	lock.Lock()
	defer lock.Unlock()
	if s.ctx.Err() != nil || time.Since(s.began) >= s.length {
		return nil
	}
	err := s.count(f.name, f.do(s.run, random))
	if err != nil {
		s.violation(fmt.Errorf("%s: %w", f.name, err)) // before another lane finds the cluster in this state
	}
	return err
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
	if err := s.cluster.awaitHealthy(s.ctx); err != nil {
		return err
	}
	if err := s.journals.finish(s.caller(0)); err != nil {
		return err
	}
	s.load.end()
	found, err := s.auditAll(s.ctx, "the end")
	if err != nil {
		return err
	}
	if err := errors.Join(events.caughtUp(s.ctx, found), s.checkHashes(), s.cluster.checkAlive()); err != nil {
		return err
	}
	r := s.history.Check()
	s.report.Tasks, s.report.Operations = r.Tasks, r.Operations
	s.say("%d operations on %d tasks, %d changes of the leader", r.Operations, r.Tasks, s.report.LeaderChanges)
	if r.Tasks == 0 {
		return errors.New("no task was created")
	}
	return r.Err()
}

// createCluster creates the run's cluster, in an isolatedNetwork if possible.
func (r *run) createCluster(flags ...string) (err error) {
	dir, logs := filepath.Join(r.dir, "group"), filepath.Join(r.dir, "logs")
	for _, d := range []string{logs, r.dest} {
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
