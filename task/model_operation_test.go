package task_test

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// The documented limits of bulk operations.
const (
	operationKept      = 7 * day
	maxOperations      = 100
	maxEndedOperations = 1000
	operationErrors    = 10
	canaryMost         = 1000
)

func (m *model) startOperation(c *task.StartOperation) task.Result {
	p := c.Plan
	for _, s := range p.States {
		blocked := s == task.Blocked && p.Action == task.OperationRetry && m.level >= 9
		if !slices.Contains(p.Action.CoversAt(task.BaseLevel), s) && !blocked || s.Finished() != p.States[0].Finished() {
			return task.Result{Code: task.Invalid}
		}
	}
	if len(p.States) == 0 || p.CanaryFailures > 1000 || ((p.CanaryWait != 0 || p.KeepDependencies) && p.Action != task.OperationRetry) {
		return task.Result{Code: task.Invalid}
	}
	if (len(p.Exclude) > 0 || p.Cause != "") && m.level < task.LevelSelections || !slices.IsSorted(p.Exclude) {
		return task.Result{Code: task.Invalid}
	}
	unfinished, held := 0, 0
	for _, o := range m.operations {
		if !o.State.Ended() {
			unfinished++
			if c.Team.Covers(o.Queue) {
				held++
			}
		}
	}
	if reserve := c.Team != "" && m.level >= 6; unfinished >= maxOperations && (!reserve || held >= maxOperations*3/2-unfinished) {
		return task.Result{Code: task.TooManyOperations}
	}
	m.lastID++
	o := &task.Operation{ID: m.lastID, OperationPlan: p, Stage: 3, StartedAt: m.now, UpdatedAt: m.now, NextAt: m.now}
	o.Excluded = uint32(len(p.Exclude))
	if p.CanaryWait > 0 {
		o.Stage = 1
		o.HasTrials = m.level >= rerunLevel
	}
	if m.level >= task.LevelCorrected && p.Action != task.OperationRetry && !p.States[0].Finished() {
		o.Cursor = task.OperationCursor{A: uint64(o.ID), B: 1} // from the newest to the oldest
	}
	m.operations = append(m.operations, o)
	return task.Result{Items: []task.Item{{ID: o.ID}}}
}

// unfinishedOperation returns the operation that a step or abort refers to, or the reason for refusing the command.
func (m *model) unfinishedOperation(id task.ID) (*task.Operation, task.Code) {
	for _, o := range m.operations {
		switch {
		case o.ID != id:
		case o.State.Ended():
			return nil, task.WrongState
		default:
			return o, task.OK
		}
	}
	return nil, task.NoSuchOperation
}

// stageSize returns the number of tasks in a canary stage. The last stage is unlimited.
func stageSize(o *task.Operation) int {
	switch o.Stage {
	case 1:
		return 1
	case 2:
		return min(max(int(o.Expected)/100, 1), canaryMost)
	}
	return 1 << 30
}

func (m *model) stepOperation(c *task.StepOperation) task.Result {
	o, code := m.unfinishedOperation(c.ID)
	switch {
	case code != task.OK:
		return task.Result{Code: code}
	case m.suspended(), o.Cursor != c.From:
		return task.Result{Code: task.WrongState}
	case o.State == task.OperationWaiting && o.HasTrials:
		return m.evaluateTrials(o)
	case o.State == task.OperationWaiting:
		return m.evaluateCanary(o)
	case len(c.Tasks) > min(task.MaxOperationStep, stageSize(o)-len(o.Canary)) || len(c.Failed) > task.MaxOperationStep:
		return task.Result{Code: task.Invalid}
	}
	o.Cursor, o.UpdatedAt, o.NextAt = c.To, m.now, m.now
	o.Visited += c.Visited
	for _, id := range c.Failed {
		m.operationFailed(o, task.OperationError{ID: id, Code: task.Invalid})
	}
	for _, t := range c.Tasks {
		m.operate(o, t)
	}
	if o.Rate > 0 {
		o.NextAt += int64(len(c.Tasks)) * second / int64(o.Rate)
	}
	switch {
	case c.End:
		m.endOperation(o, task.OperationDone)
	case len(o.Canary) == stageSize(o):
		o.State, o.NextAt = task.OperationWaiting, m.now+o.CanaryWait
	}
	return task.Result{}
}

func (m *model) operationFailed(o *task.Operation, e task.OperationError) {
	o.Matched++
	o.Failed++
	if len(o.Errors) < operationErrors {
		o.Errors = append(o.Errors, e)
	}
}

// operate changes a task if it is older than the operation and still in the state in which it matched.
func (m *model) operate(o *task.Operation, t task.OperationTask) {
	if code := m.guard(t.ID); o.KeepDependencies && t.State == task.DeadLetter && code != task.OK {
		o.Matched++
		o.Guarded.Add(code)
		return
	}
	if t.ID >= o.ID || !slices.Contains(o.States, t.State) {
		m.operationFailed(o, task.OperationError{ID: t.ID, Code: task.Invalid, State: t.State})
		return
	}
	o.Matched++
	code := task.NotLive
	if live, ok := m.live[t.ID]; ok && live.State == t.State {
		switch o.Action {
		case task.OperationCancel:
			code = m.cancelOne(t.ID).Code
		case task.OperationRetry:
			if m.parentFailedAgain(live, o.StartedAt) {
				m.operationFailed(o, task.OperationError{ID: t.ID, Code: task.DependencyFailed, State: t.State})
				o.Matched--
				return
			}
			code = m.retryOne(t.ID).Code
		case task.OperationDelete:
			code = m.deleteOne(t.ID, t.State).Code
		}
	} else if t.State.Finished() {
		code = m.deleteFinishedOne(task.FinishedRef{ID: t.ID, Queue: t.Queue, Sequence: t.Sequence}).Code
	}
	if code == task.NotLive {
		o.Skipped++
		return
	}
	if code != task.OK { // a retry of a task that waits for its parents
		o.Matched--
		m.operationFailed(o, task.OperationError{ID: t.ID, Code: code, State: t.State})
		return
	}
	o.Changed++
	if o.Stage < 3 {
		o.Canary = append(o.Canary, t.ID)
		o.CanarySetbacks = append(o.CanarySetbacks, setbacks(m.live[t.ID]))
		if o.HasTrials {
			o.Trials = append(o.Trials, task.Trial{})
		}
	}
}

// setbacks returns the sum of a task's failures and worker deaths.
func setbacks(t *modelTask) uint32 { return uint32(t.Failures) + uint32(t.WorkerDeaths) }

// evaluateCanary waits for the canary until NextAt at the latest, and then continues or stops the operation.
func (m *model) evaluateCanary(o *task.Operation) task.Result {
	open, failed := 0, 0
	for i, id := range o.Canary {
		if t, live := m.live[id]; live && (t.State == task.DeadLetter || setbacks(t) > o.CanarySetbacks[i]) {
			failed++
		} else if live {
			open++
		}
	}
	if open > 0 && m.now < o.NextAt {
		return task.Result{Code: task.WrongState}
	}
	m.endStage(o, failed)
	return task.Result{}
}

func isTooMany(o *task.Operation, failed int) bool {
	return float64(failed)/float64(len(o.Canary)) > float64(o.CanaryFailures)/1000
}

// endStage continues or stops an operation whose canary stage has a result.
func (m *model) endStage(o *task.Operation, failed int) {
	o.CanaryTasks, o.CanaryFailed = uint32(len(o.Canary)), uint32(failed)
	o.UpdatedAt, o.NextAt = m.now, m.now
	if isTooMany(o, failed) {
		m.endOperation(o, task.OperationStopped)
		return
	}
	o.State, o.Stage = task.OperationRunning, o.Stage+1
	o.Canary, o.CanarySetbacks, o.Trials = nil, nil, nil
}

func (m *model) abortOperation(c *task.AbortOperation) task.Result {
	o, code := m.unfinishedOperation(c.ID)
	if code != task.OK {
		return task.Result{Code: code}
	}
	as := task.OperationAborted
	if o.Why = c.Why; c.Why != "" {
		as = task.OperationStopped
	}
	m.endOperation(o, as)
	return task.Result{}
}

func (m *model) endOperation(o *task.Operation, as task.OperationState) {
	o.State, o.Canary, o.CanarySetbacks, o.NextAt, o.EndedAt, o.UpdatedAt = as, nil, nil, 0, m.now, m.now
	o.Trials = nil
	o.Exclude = nil
}

// forgetOperations drops the operations whose retention has ended.
func (m *model) forgetOperations() {
	m.operations = slices.DeleteFunc(m.operations, func(o *task.Operation) bool {
		return o.State.Ended() && o.EndedAt+operationKept <= m.now
	})
}

func compareOperations(t reporter, r *replica, m *model) {
	t.Helper()
	var want []task.Operation
	var unfinished []task.Operation
	for _, o := range slices.Backward(m.operations) {
		want = append(want, *o)
		got, ok := r.machine.View().Operation(o.ID)
		if !ok {
			t.Fatalf("operation %d is lost", o.ID)
		}
		same(t, fmt.Sprintf("operation %d", o.ID), got, *o)
		if !o.State.Ended() {
			unfinished = append([]task.Operation{*o}, unfinished...)
		}
	}
	same(t, "operations", r.machine.View().Operations(0, 1<<20), want)
	same(t, "unfinished operations", r.machine.View().UnfinishedOperations(), unfinished)
	if len(want) > 1 {
		same(t, "a page of operations", r.machine.View().Operations(want[0].ID, 1), want[1:2])
	}
	if _, ok := r.machine.View().Operation(m.lastID + 1); ok {
		t.Fatalf("unexpected operation")
	}
}

// parentFailedAgain reports whether a dead letter requires a parent that has died since a bulk retry began. If so, it updates the dead
// letter's reason and time of death.
func (m *model) parentFailedAgain(t *modelTask, since task.Time) bool {
	lost := t.State == task.DeadLetter && m.level >= task.LevelCorrected && slices.ContainsFunc(t.Parents, func(e task.Edge) bool {
		p, live := m.live[e.Parent]
		return live && e.When == task.OnSuccess && p.State == task.DeadLetter && p.FinishedAt >= since
	})
	if lost {
		t.FinishedAt, t.Reason = m.now, task.ReasonDependency
	}
	return lost
}
