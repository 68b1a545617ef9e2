package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

const (
	// lanes is the number of concurrent faults with -single.
	lanes = 2
	// maxMissed is the number of faults that may miss their moment before a history without a fault gives up.
	maxMissed = 3
	// hurryTime is how long the load of a slow simulation runs at full speed around the start of a fault.
	hurryTime = 40 * time.Millisecond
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
	mixed    *load      // only in a simulation
	orders   *orderLoad // likewise
	report   Report
	overlap  longlock.Mutex // held during a fault; exclusively if the fault must be alone

	ready            time.Time    // when startup ended
	injected, missed atomic.Int64 // count faults
}

// Report is the result of a run with -single or of a simulation.
type Report struct {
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
func (r *Report) record(err error) error {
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

func newSingle(r *run) *single { return &single{run: r, history: history.New()} }

// playSingle performs a run with -single and writes its report.
func (r *run) playSingle() error {
	s := newSingle(r)
	err := s.playAndCheck()
	s.completeReport()
	if r.reportTo == "" {
		return err
	}
	text, bad := json.Marshal(&s.report)
	if bad == nil {
		bad = os.WriteFile(r.reportTo, text, 0o600)
	}
	return errors.Join(err, bad)
}

func (s *single) completeReport() {
	s.report.Seed, s.report.Seconds = s.seed, time.Since(s.began).Seconds()
	s.report.Faults, s.report.Counts = map[string]int{}, s.tally.counts()
	for _, f := range allSteps() {
		if s.possible(&f) {
			s.report.Faults[f.title] = s.report.Counts[f.title] // even 0, so that the table shows which faults were never injected
			delete(s.report.Counts, f.title)
		}
	}
	if s.leftOut != nil {
		s.report.LeftOut = s.leftOut.Error()
	}
}

// playAndCheck checks the history and the members' logs however the run ends, so that a timeout hides no violation.
func (s *single) playAndCheck() error {
	if err := s.createCluster("--session-ttl", singleSessionTTL.String()); err != nil {
		return s.report.record(fmt.Errorf("%w: %w", errHarness, err))
	}
	err := firstError(s.start, s.play)
	err = errors.Join(s.report.record(cmp.Or(context.Cause(s.ctx), err)), s.report.record(s.checkHistory()))
	return errors.Join(err, s.report.record(s.close(err != nil)))
}

func (s *single) start() error {
	if !slices.ContainsFunc(allSteps(), func(f step) bool { return s.possible(&f) }) {
		return errors.Join(fmt.Errorf("%w: none of the selected faults is possible", errHarness), s.leftOut)
	}
	s.processes.memoryLimit.Store(singleMemoryLimit)
	return s.cluster.Start(s.ctx)
}

func (s *single) play() (err error) {
	if err := s.cluster.awaitHealthy(s.ctx); err != nil {
		return err
	}
	s.load.begin(s)
	defer s.load.end()
	s.journals.begin(s)
	if err := s.sdk.begin(s); err != nil {
		return fmt.Errorf("%w: %w", errHarness, err)
	}
	if s.simulated() {
		s.mixed, err = s.startLoad(s.ctx)
		defer s.mixed.end()
		if err == nil {
			s.orders, err = s.startOrders()
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errHarness, err)
		}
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
		f := s.pick(random)
		pause(s.ctx, s.factor*(100*time.Millisecond+upTo(random, 600*time.Millisecond)))
		s.inject(f, random)
	}
}

// inject injects a fault when the other lanes allow it, unless the time is up by then.
func (s *single) inject(f *step, random *rand.Rand) {
	if f.alone {
		s.overlap.Lock()
		defer s.overlap.Unlock()
	} else {
		s.overlap.RLock()
		defer s.overlap.RUnlock()
	}
	if s.timeIsUp() {
		return
	}
	s.hurry(hurryTime)
	pause(s.ctx, upTo(random, hurryTime/2))
	err := f.do(s.run, random)
	if errors.Is(err, errNotInjected) {
		s.missed.Add(1)
	} else {
		s.injected.Add(1)
	}
	if err := s.count(f.title, err); err != nil {
		s.cancel(fmt.Errorf("%s: %w", f.title, err)) // before another lane finds the cluster in this state
	}
}

func (s *single) pick(random *rand.Rand) *step {
	return pick(random, func(f *step) int {
		if !s.possible(f) {
			return 0
		}
		return f.single
	})
}

// possible reports whether a fault is available on this machine and selected by -plan and -without.
func (s *single) possible(f *step) bool {
	for word := range strings.SplitSeq(s.without, ",") {
		if word != "" && strings.Contains(f.title, word) {
			return false
		}
	}
	return f.single > 0 && s.meets(f.needs) && (len(s.plan) == 0 || slices.Contains(s.plan, f.name))
}

// finish stops the load and runs the final checks.
func (s *single) finish(events *watcher) error {
	s.journals.stop()
	s.sdk.stop()
	if s.simulated() {
		s.orders.stop()
		s.mixed.stop()
	}
	if err := s.checkHealed(); err != nil {
		return err
	}
	if err := s.cluster.awaitHealthy(s.ctx); err != nil {
		return err
	}
	if err := cmp.Or(s.sdk.finish(s.run), s.journals.finish(s.run)); err != nil {
		return err
	}
	if s.simulated() {
		if err := firstError(s.orders.finish, s.mixed.finish); err != nil {
			return err
		}
	}
	fenced := until(s.ctx, s.cluster.recovery, func(context.Context) bool { return s.tally.counts()[lateOutcomes] > 0 })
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
