package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

// TestWatcherDetectsMissedEvents checks that a missed or duplicated event is detected, by the next event or by the task's final state.
func TestWatcherDetectsMissedEvents(t *testing.T) {
	const none, pending, running, completed = rowlockv1.Task_unspecified, rowlockv1.Task_pending, rowlockv1.Task_running, rowlockv1.Task_completed
	told := func(steps ...rowlockv1.Task_State) (*watcher, error) {
		f := &watcher{caller: &caller{}, states: map[string]rowlockv1.Task_State{}}
		for i := 0; i < len(steps); i += 2 {
			if err := f.see(&rowlockv1.Event{TaskId: "T", FromState: steps[i], ToState: steps[i+1]}); err != nil {
				return f, err
			}
		}
		return f, nil
	}
	f, err := told(none, pending, pending, running, running, completed)
	if err != nil {
		t.Errorf("each event once: %v", err)
	}
	if err := f.differs(map[string]history.State{"T": history.Completed}); err != nil {
		t.Error(err)
	}
	if err := f.differs(map[string]history.State{}); err != nil {
		t.Errorf("a finished task that was deleted: %v", err)
	}
	for what, steps := range map[string][]rowlockv1.Task_State{
		"missed": {none, pending, running, completed}, "duplicated": {none, pending, pending, running, pending, running},
	} {
		if _, err := told(steps...); err == nil {
			t.Errorf("nobody noticed that an event was %s", what)
		}
	}
	f, err = told(none, pending, pending, running)
	if err != nil || f.differs(map[string]history.State{"T": history.Completed}) == nil {
		t.Errorf("nobody noticed that the last event was missed; %v", err)
	}
}

// TestFaultSelection checks that exactly the available faults that -without does not exclude can be chosen.
func TestFaultSelection(t *testing.T) {
	s := &single{run: &run{config: config{without: "killed,frozen"}, met: needsProcesses}}
	var possible []string
	for _, f := range allSteps() {
		if s.possible(&f) {
			possible = append(possible, f.name)
		}
	}
	if got := fmt.Sprint(possible); got != "[restart transfer replace wipe-away full-memory largest]" {
		t.Errorf("possible without namespaces, kills and freezes: %s", got)
	}
	s.plan, s.met = []string{"clock-ahead", "slow-link"}, needsTestClock
	for seed := range uint64(20) {
		if got := s.pick(rand.New(rand.NewPCG(seed, 0))).name; got != "clock-ahead" {
			t.Errorf("got the fault %s, want the only one that is planned and possible", got)
		}
	}
	if flags := s.flags(); !strings.Contains(flags, "-without killed,frozen") {
		t.Errorf("the flags for the same run again: %s", flags)
	}
}

// TestProgressBound checks that a cluster that stalls is a violation, and that slow reads are not.
func TestProgressBound(t *testing.T) {
	for name, c := range map[string]struct {
		recovery, read time.Duration
		want           error
	}{
		"in time":                   {progressBound - time.Second, 0, nil},
		"too late":                  {progressBound + time.Second, 0, errNoProgress},
		"in time, with slow reads":  {time.Second, 2 * progressBound, nil},
		"too late, with slow reads": {time.Hour, 2 * progressBound, errNoProgress},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := within(t.Context(), progressBound, "write", func(context.Context) error {
				defer time.Sleep(c.read)
				if time.Since(began) < c.recovery {
					return context.DeadlineExceeded
				}
				return nil
			})
			var r Report
			if !errors.Is(r.record(err), c.want) || (r.Violation != "") != (c.want != nil) {
				t.Errorf("%s: got %+v, want %v", name, r, c.want)
			}
		})
	}
}

// TestTimeoutIsNoViolation checks that a timeout of the harness is reported as such, and hides no violation.
func TestTimeoutIsNoViolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Report
		err := retry(t.Context(), recoveryTimeout, func(context.Context) error { return io.EOF })
		if r.record(err) == nil || r.Timeout == "" || r.Violation != "" {
			t.Errorf("got %+v, want only a timeout", r)
		}
		if r.record(checkLog("n0", "panic: bug")) == nil || r.Violation == "" {
			t.Errorf("got %+v, want a violation too", r)
		}
	})
}

// unaffected is a cluster whose members can be killed and started without any effect.
type unaffected struct{ Cluster }

func (unaffected) Kill(int) error                      { return nil }
func (unaffected) Start(context.Context, ...int) error { return nil }

// TestHistoryNeedsFault checks that a slow startup leaves a history its full time, and that a history without a fault is an error.
func TestHistoryNeedsFault(t *testing.T) {
	for length, want := range map[time.Duration]error{time.Millisecond: errHarness, time.Second: nil} {
		synctest.Test(t, func(t *testing.T) {
			s := newSingle(newRun(t.Context(), config{single: true, length: length, plan: []string{"kill"}}, t.Logf))
			s.cluster = &connected{Cluster: unaffected{}}
			time.Sleep(time.Minute)
			if err := s.report.record(s.runLanes()); !errors.Is(err, want) || s.report.Violation != "" {
				t.Errorf("-for %s: got %v, want %v", length, err, want)
			}
		})
	}
}

// TestSDKOutcomes checks that only the outcome of a task's last lease passes, and only if that lease had not expired.
func TestSDKOutcomes(t *testing.T) {
	for name, c := range map[string]struct {
		ran, expired []uint64
		token        uint64
		result       string
		ok           bool
	}{
		"the last lease":            {[]uint64{6, 5}, []uint64{5}, 6, "6", true},
		"an expired lease":          {[]uint64{5}, []uint64{5}, 5, "5", false},
		"an earlier lease":          {[]uint64{5, 6}, nil, 5, "5", false},
		"an earlier lease's result": {[]uint64{5}, nil, 6, "5", false},
		"no lease":                  {nil, nil, 5, "5", false},
	} {
		l := sdkLoad{tokens: map[string][]uint64{"T": c.ran}, expired: c.expired}
		if err := l.check("T", &rowlockv1.Task{State: rowlockv1.Task_completed, Token: c.token, Result: []byte(c.result)}); (err == nil) != c.ok {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestOrderOutcomes checks that an order passes only if it was charged, or was cancelled on request and holds no reservation.
func TestOrderOutcomes(t *testing.T) {
	const completed, cancelled = rowlockv1.Task_completed, rowlockv1.Task_cancelled
	for _, c := range []struct {
		state       rowlockv1.Task_State
		steps       string
		request, ok bool
	}{
		{completed, "reserve charge", true, true},
		{cancelled, "reserve release", true, true},
		{cancelled, "", true, true},
		{completed, "reserve", false, false},
		{completed, "reserve charge release", true, false},
		{cancelled, "reserve", true, false},
		{cancelled, "", false, false},
		{rowlockv1.Task_dead_letter, "reserve charge", false, false},
	} {
		l := orderLoad{steps: map[[2]string]recordedResult{}}
		for _, step := range strings.Fields(c.steps) {
			l.steps[[2]string{"T", step}] = recordedResult{}
		}
		if err := l.check("T", c.state, c.request); (err == nil) != c.ok {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
