package task_test

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

func (m *model) finishOne(o task.Outcome) task.Item {
	t, live := m.live[o.ID]
	if !live {
		return task.Item{ID: o.ID, Code: task.NotLive}
	}
	if t.State != task.Running || t.Token != o.Token || (o.Session != 0 && o.Session != t.Session) {
		return task.Item{ID: o.ID, Code: task.StaleToken, State: t.State}
	}
	if t.IsOverdue() && o.Kind != task.OutcomeUnstarted && o.Revoke != task.RevokedUnlisted {
		m.timeOut(t)
		return task.Item{ID: o.ID, Code: task.StaleToken, State: cmp.Or(m.live[o.ID], &modelTask{}).State}
	}
	if o.Kind == task.OutcomeUnstarted && !t.canUndo() {
		o.Kind = task.OutcomeRelease
	}
	if o.Kind != task.OutcomeUnstarted {
		m.noteUnreached(t, o)
	}
	holdsKey := m.holdOwnKey(t, o)
	m.closeOnSuccess(t, o)
	if isPlainSnooze(o) {
		m.startTrials(t, 0)
	}
	if o.Kind != task.OutcomeComplete && o.Revoke != task.NotRevoked {
		m.revoke(t, o.Revoke)
	}
	if o.Kind != task.OutcomeComplete && m.cancelIfStopping(t) {
		return task.Item{ID: o.ID, State: task.Cancelled}
	}
	switch o.Kind {
	case task.OutcomeComplete:
		at := len(o.Data) - int(o.TypesLen)
		t.Result = o.Data[:at]
		t.ResultTypes = o.Data[at:]
		m.toHistory(t, task.Completed, task.NoReason)
	case task.OutcomeFail:
		m.fail(t, task.CauseFailed, string(o.Data), o.Detail, o.Delay)
	case task.OutcomeFailPermanent:
		m.fail(t, task.CausePermanent, string(o.Data), o.Detail, 0)
	case task.OutcomeSnooze:
		if m.level >= rerunLevel && m.overtaken(t) {
			m.giveWay(t)
			break
		}
		if o.Delay <= 0 {
			m.requeue(t)
			break
		}
		m.endLease(t)
		t.Attempt--
		t.LostLeases = 0
		if !holdsKey {
			m.toWaiting(t, m.now+o.Delay)
			break
		}
		m.putBack(t)
	case task.OutcomeRelease:
		m.interrupt(t, "the worker gave up the task after it had started")
	case task.OutcomeUnstarted:
		m.undoLease(t)
	case task.OutcomeLost:
		m.loseLease(t)
	case task.OutcomeCrash:
		m.workerDied(t, string(o.Data))
	}
	if waiting(t.State) && m.gaveUp(t) {
		m.toDeadLetter(t, task.ReasonExpired)
	}
	return task.Item{ID: o.ID, State: t.State}
}

// isHeldUnder reports whether a token may act for a task.
func (t *modelTask) isHeldUnder(token uint64) bool {
	return t.State == task.Running && t.Token == token && !t.IsOverdue()
}

// reachTimeout ends an attempt, unless that could hide a dead worker.
func (m *model) reachTimeout(t *modelTask) {
	switch {
	case m.level >= rerunLevel && t.MaxWorkerDeaths == 1:
		t.Deadline = 0
	case m.level >= rerunLevel && t.Failures+1 >= t.MaxAttempts:
		t.Deadline = 0
		m.effects.Overdue = append(m.effects.Overdue, task.StopRequest{Session: t.Session, Lease: task.LeaseRef{ID: t.ID, Token: t.Token}})
	default:
		m.timeOut(t)
	}
}

func (m *model) timeOut(t *modelTask) {
	if m.level >= 9 {
		t.Unreached = task.Unreached{}
	}
	if m.revoke(t, task.RevokedTimeout); m.cancelIfStopping(t) {
		return
	}
	m.fail(t, task.CauseTimeout, fmt.Sprintf("attempt timed out after %.3f s", float64(t.Timeout)/float64(second)), nil, 0)
}

// fail records a failed attempt. The task backs off, or becomes a dead letter if it has no attempts left.
func (m *model) fail(t *modelTask, cause task.Cause, text string, detail []byte, atLeast task.Duration) {
	if cause != task.CausePermanent {
		m.countForBreaker(t, text)
	}
	m.startTrials(t, 1)
	t.Failures++
	t.LostLeases = 0
	m.queueOf(t).Failures++
	m.addError(t, cause, text)
	if last := &t.Errors[len(t.Errors)-1]; len(detail) > task.MaxAttemptDetail {
		last.DetailDropped = true
	} else {
		last.Detail = string(detail)
	}
	if atLeast == 0 {
		m.noteFailure(t)
	}
	overtaken := m.overtaken(t)
	if overtaken && !m.mustReport(t, cause) {
		m.giveWay(t)
		return
	}
	m.endLease(t)
	switch {
	case cause == task.CausePermanent:
		m.toDeadLetter(t, task.ReasonFailed)
	case overtaken || t.Failures >= t.MaxAttempts:
		m.toDeadLetter(t, task.ReasonExhausted)
	default:
		m.toWaiting(t, m.now+max(m.backoff(t), atLeast))
		t.builtInBackoff = m.level >= levelResume && atLeast <= 0 && t.Backoff.IsZero() && m.queueOf(t).Settings.Backoff.IsZero()
	}
}

func (m *model) addError(t *modelTask, cause task.Cause, text string) {
	e := task.AttemptError{At: m.now, Attempt: t.Attempt, Cause: cause, Message: text[:min(len(text), maxErrorText)], Worker: t.Worker}
	t.Errors = append(append([]task.AttemptError(nil), t.Errors...), e)
	if len(t.Errors) > maxErrors {
		t.Errors = t.Errors[1:]
	}
}

// backoff returns how long a task waits after its last failure.
func (m *model) backoff(t *modelTask) task.Duration {
	b := t.Backoff
	if b.IsZero() {
		b = m.queueOf(t).Settings.Backoff
	}
	if n := len(b.Delays); n > 0 {
		return b.Delays[min(int(t.Failures)-1, n-1)]
	}
	if b.Initial == 0 {
		b.Initial = defaultInitial
	}
	if b.Maximum == 0 {
		b.Maximum = defaultMaximum
		if m.level >= levelResume && b.Initial > defaultMaximum {
			b.Maximum = b.Initial
		}
	}
	if b.Multiplier == 0 {
		b.Multiplier = defaultMultiplier
	}
	b.Multiplier = max(b.Multiplier, 1000) // it never shrinks
	d, most := big.NewInt(b.Initial), big.NewInt(b.Maximum)
	for i := uint16(1); i < t.Failures && d.Cmp(most) < 0; i++ {
		d.Mul(d, big.NewInt(int64(b.Multiplier)))
		d.Div(d, big.NewInt(1000))
	}
	if d.Cmp(most) > 0 {
		d = most
	}
	return task.Jitter(m.seed, t.ID, d.Int64())
}

func (m *model) progressOne(p task.ProgressItem) task.Item {
	t, live := m.live[p.ID]
	if !live {
		return task.Item{ID: p.ID, Code: task.NotLive}
	}
	if !t.isHeldUnder(p.Token) {
		return task.Item{ID: p.ID, Code: task.StaleToken, State: t.State}
	}
	t.Progress = task.ProgressNote{At: m.now, Percent: p.Percent, Message: p.Message[:min(len(p.Message), maxProgressText)]}
	m.emit(t, task.Event{Kind: task.EventProgress, From: t.State, To: t.State, Percent: p.Percent})
	return task.Item{ID: p.ID, State: t.State}
}

// TestBackoffMatchesModel fails a task repeatedly under backoffs of all magnitudes.
func TestBackoffMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		b := task.Backoff{
			Initial:    rapid.Int64Range(0, 10*second).Draw(t, "initial"),
			Maximum:    rapid.Int64Range(0, 100*hour).Draw(t, "maximum"),
			Multiplier: rapid.Uint32().Draw(t, "multiplier"),
		}
		g.apply(t, 1,
			&task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: "a", Backoff: b}}})
		for token := range uint64(8) {
			g.apply(t, 1, &task.Lease{Session: 1, Max: 1},
				&task.Finish{Outcomes: []task.Outcome{{ID: 1, Token: token + 1, Kind: task.OutcomeFail}}})
			g.check(t)
			g.clock = max(g.clock, g.model.live[1].RunAt)
			g.apply(t, 1, &task.Tick{})
		}
	})
}

func TestDefaultMaximumOfABackoff(t *testing.T) {
	daily := task.Backoff{Initial: 24 * hour}
	for _, tt := range []struct {
		name       string
		level      uint32
		own, queue task.Backoff
		want       task.Duration // the fourth delay, before jitter
	}{
		{name: "a long initial delay", level: 10, own: daily, want: 24 * hour},
		{name: "the queue's", level: 10, queue: daily, want: 24 * hour},
		{name: "level 9", level: 9, own: daily, want: hour},
		{name: "a short initial delay", level: 10, own: task.Backoff{Initial: hour / 3}, want: hour},
		{name: "a maximum", level: 10, own: task.Backoff{Initial: 24 * hour, Maximum: 72 * hour}, want: 72 * hour},
		{name: "not the queue's maximum", level: 10, own: daily, queue: task.Backoff{Maximum: 60 * second}, want: 24 * hour},
		{name: "not the queue's initial delay", level: 10, own: task.Backoff{Multiplier: 1_000_000}, queue: daily, want: hour},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, l := newFailing(t, tt.level, task.OverlapAllow, task.NewTask{Backoff: tt.own})
			s.do(&task.SetQueue{Queue: "q", Fields: task.FieldBackoff, Settings: task.QueueSettings{Backoff: tt.queue}})
			s.failTimes(l.ID, 3)
			s.end(l.ID, task.OutcomeFail, 0)
			if got := s.get(l.ID).RunAt - s.clock; got < tt.want/2 || got > tt.want {
				t.Errorf("got a delay of %d s, want %d s or up to half less", got/second, tt.want/second)
			}
		})
	}
}

// TestExtremeTimesDoNotOverflow uses durations and times at the ends of their ranges.
func TestExtremeTimesDoNotOverflow(t *testing.T) {
	g := &direct{&group{clock: start, replicas: []*replica{newReplica()}}, t}
	forever := task.NewTask{
		Queue: "q", Kind: "a", Delay: math.MaxInt64, Timeout: math.MaxInt64, TTL: math.MaxInt64, UniqueKey: "k",
		UniqueWindow: math.MaxInt64, Backoff: task.Backoff{Initial: math.MaxInt64, Maximum: math.MaxInt64, Multiplier: math.MaxUint32},
	}
	g.enqueue(1, forever)
	v, _ := g.view().Task(1)
	same(t, "state of a task that is delayed for ever", v.State, task.Scheduled)
	g.do(&task.Retry{IDs: []task.ID{1}}, &task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}},
		&task.Lease{Session: 1, Max: math.MaxUint32})
	if v, _ = g.view().Task(1); v.State != task.Running || v.Deadline <= v.StartedAt {
		t.Fatalf("the longest timeout ends at %d, began at %d (%v)", v.Deadline, v.StartedAt, v.State)
	}
	for range 3 {
		g.do(&task.Finish{Outcomes: []task.Outcome{{ID: 1, Token: v.Token, Kind: task.OutcomeFail, Delay: math.MaxInt64}}})
		failed, _ := g.view().Task(1)
		same(t, "state after a failure with the longest backoff", failed.State, task.Scheduled)
		g.do(&task.Retry{IDs: []task.ID{1}}, &task.Lease{Session: 1, Max: 1})
		v, _ = g.view().Task(1)
	}
	g.do(&task.Finish{Outcomes: []task.Outcome{{ID: 1, Token: v.Token, Kind: task.OutcomeSnooze, Delay: math.MaxInt64}}})
	g.do(&task.Reschedule{ID: 1, Delay: math.MaxInt64, Priority: task.KeepPriority})
	g.do(&task.Reschedule{ID: 1, RunAt: math.MinInt64, Priority: task.KeepPriority}, &task.Tick{})
	g.enqueue(1, task.NewTask{Queue: "q", Kind: "a", RunAt: math.MinInt64, Delay: math.MinInt64, TTL: math.MinInt64, Timeout: math.MinInt64})
	v, _ = g.view().Task(2)
	same(t, "state of a task whose time has come long ago", v.State, task.Pending)
	if err := g.replicas[0].checkpoint(); err != nil {
		t.Fatal(err)
	}
	hash := g.machine().Hash()
	if err := g.replicas[0].restart(); err != nil {
		t.Fatal(err)
	}
	same(t, "state hash after loading", g.machine().Hash(), hash)
}

// cutLevel is the feature level that introduces CutErrors.
const cutLevel = 13

func (r random) cutErrors() task.Command {
	return &task.CutErrors{
		Through: r.m.now - some(r, "age", 0, 0, second),
		IDs:     r.ids("cut", task.DeadLetter, task.Scheduled, task.Pending, task.Running),
	}
}

func (m *model) cutErrors(c *task.CutErrors) task.Result {
	if m.level < cutLevel {
		return task.Result{Code: task.Invalid}
	}
	size := func(errors []task.AttemptError) (n int) {
		for _, e := range errors {
			n += 12 + len(e.Message) + len(e.Detail) + len(e.Worker)
		}
		return n
	}
	for _, id := range c.IDs {
		t := m.live[id]
		if t == nil || len(t.Errors) == 0 {
			continue
		}
		last := t.Errors[len(t.Errors)-1]
		last.Message = last.Message[:min(len(last.Message), 100)] + cutMark
		last.DetailDropped = last.DetailDropped || last.Detail != ""
		last.Detail = ""
		var kept []task.AttemptError
		for _, e := range t.Errors {
			if e.At <= m.cutsAfter {
				kept = append(kept, e)
			}
		}
		kept = append(kept, last)
		if last.At > m.cutsAfter && last.At <= c.Through && size(kept) < size(t.Errors) {
			t.Errors = kept
		}
	}
	return task.Result{}
}
