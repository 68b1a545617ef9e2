package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/history"
)

// lanes is how many things go wrong at the same time in a run of single tasks.
const lanes = 2

// single is a short run of single tasks: every answer to every call is noted, and there must be an order of the calls that explains them
// all.
type single struct {
	*run
	history  *history.History
	load     singleLoad
	journals journalLoad
	report   report
}

// report is what a run of single tasks tells test/linearizability.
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

// playSingle does a run of single tasks.
func (r *run) playSingle() error {
	s := &single{run: r, history: history.New()}
	err := s.play()
	if cause := context.Cause(r.ctx); cause != nil {
		err = cause
	}
	s.report.Seed, s.report.Seconds, s.report.Faults = r.seed, time.Since(r.began).Seconds(), r.tally.counts()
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
	if err := s.found("--session-ttl", "60s"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(err != nil)) }()
	s.cluster.limitMemory("64MiB")
	if err := s.cluster.Start(s.ctx); err != nil {
		return err
	}
	if err := s.cluster.awaitHealthy(s.ctx); err != nil {
		return err
	}
	s.load.begin(s)
	defer s.load.end()
	s.journals.begin(s)
	events := &follower{caller: s.caller(0), states: map[string]rowlockv1.Task_State{}}
	watching, unwatch := context.WithCancel(s.ctx)
	var follows, troubles sync.WaitGroup
	follows.Go(func() { events.follow(watching) })
	defer func() { unwatch(); follows.Wait() }()
	errs := make([]error, lanes)
	for lane := range lanes {
		troubles.Go(func() {
			if errs[lane] = s.troubles(uint64(lane)); errs[lane] != nil {
				s.breach(errs[lane])
			}
		})
	}
	troubles.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return s.finish(events)
}

// troubles does one thing after the other to the members until the time is over.
func (s *single) troubles(lane uint64) error {
	for n := uint64(0); ; n++ {
		random := rand.New(rand.NewPCG(s.seed, lane<<32|n))
		f := pickFault(random, s.possible)
		if !pause(s.ctx, 100*time.Millisecond+upTo(random, 600*time.Millisecond)) || time.Since(s.began) >= s.length {
			return context.Cause(s.ctx)
		}
		if err := f.do(s.run, random); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		s.tally.add(f.name)
	}
}

// possible reports whether a fault is possible here, and wanted.
func (s *single) possible(f *fault) bool {
	for word := range strings.SplitSeq(s.without, ",") {
		if word != "" && strings.Contains(f.name, word) {
			return false
		}
	}
	return s.cluster.network != nil || !f.apart
}

// finish has the group come to rest and looks at everything.
func (s *single) finish(events *follower) error {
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
	if err := errors.Join(events.caughtUp(s.ctx, found), s.sameHashes(), s.cluster.alive()); err != nil {
		return err
	}
	r := s.history.Check()
	s.report.Tasks, s.report.Operations = r.Tasks, r.Operations
	s.say("%d operations on %d tasks, %d changes of the leader", r.Operations, r.Tasks, s.report.LeaderChanges)
	if r.Tasks == 0 {
		return errors.New("no task was made: nothing is proven by that")
	}
	return r.Err()
}

// found makes the run's group, with namespaces and disks of its own where that is possible.
func (r *run) found(flags ...string) (err error) {
	dir, logs := filepath.Join(r.dir, "group"), filepath.Join(r.dir, "logs")
	for _, d := range []string{logs, r.dest} {
		if err := os.MkdirAll(d, 0o750); err != nil {
			return err
		}
	}
	network, err := newIsolatedNetwork(r.ctx)
	if err != nil {
		r.leftOut = err
		r.say("%s", err)
	}
	r.cluster, err = newCluster(network, r.binary, dir, logs, flags...)
	return err
}

// close ends the group. What is on disks of the run's own outlives them if something was wrong.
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
