package work

import (
	"strings"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file keeps the steps that workers report as running. The journal has no entry for a step
// until its function returns, so nothing else can show a step that hangs.
//
// Reports are not replicated: each replaces the session's previous one, and workers repeat them to
// a new leader. They carry ages instead of times, so the workers' clocks need not be correct.

// maxStepAge keeps an age within the range of a time.Duration.
const maxStepAge = 100 * 365 * 24 * time.Hour

// runningStep is the oldest running step of a lease.
type runningStep struct {
	id    task.ID
	token uint64
	name  string
	began time.Time // by this member's clock
}

// runningSteps holds the latest report of each session.
//
// Invariant: a report has only leases that its session held when it arrived. That bounds the
// memory, and keeps a worker from naming a step of another worker's task.
type runningSteps struct {
	mu        sync.Mutex // guards bySession; acquired after the state machine's lock
	bySession map[uint64]map[task.ID]runningStep
}

// parseSteps validates and converts a report that arrived at now.
func parseSteps(list []*pb.LeaseStep, now time.Time) ([]runningStep, error) {
	if len(list) > message.MaxHeld {
		return nil, fault.OverLimit("running_steps", len(list), "steps", message.MaxHeld,
			"list only the oldest step of each lease")
	}

	steps := make([]runningStep, len(list))
	for i, step := range list {
		id, err := message.TaskID("running_steps.task_id", step.GetTaskId())
		if err != nil {
			return nil, err
		}
		if step.GetName() == "" {
			return nil, fault.Invalid("running_steps.name is required")
		}
		age := step.GetAgeSeconds()
		if !(age >= 0 && age <= maxStepAge.Seconds()) { // NaN is refused too
			return nil, fault.Invalid("running_steps.age_seconds must be 0 to 100 years, not %g", age)
		}

		steps[i] = runningStep{
			id:    id,
			token: step.GetToken(),
			name:  excerpt.Head(step.GetName(), task.MaxEntryName),
			began: now.Add(-time.Duration(age * float64(time.Second))),
		}
	}
	return steps, nil
}

// recordSteps replaces a session's report, and ignores the leases that the session does not hold.
func (s *Service) recordSteps(session uint64, steps []runningStep) {
	if len(steps) == 0 {
		s.steps.replace(session, nil)
		return
	}

	// The session cannot end under the machine's lock, so its report is not stored after forget.
	s.node.Inspect(func(state task.View) {
		held := map[task.ID]runningStep{}
		for _, step := range steps {
			holder, token, ok := state.LeaseOf(step.id)
			if ok && holder == session && token == step.token {
				step.name = strings.Clone(step.name) // a truncated name would retain the rest
				held[step.id] = step
			}
		}
		s.steps.replace(session, held)
	})
}

// RunningStep returns the oldest running step of a lease, or nil if none was reported to this member.
func (s *Service) RunningStep(id task.ID, token uint64) *pb.RunningStep {
	var session uint64
	s.node.Inspect(func(state task.View) { session, _, _ = state.LeaseOf(id) })

	step, ok := s.steps.get(session, id)
	if !ok || step.token != token { // the session may have leased the task again since its report
		return nil
	}
	age := max(s.now().Sub(step.began), 0) // a configured clock may be set back
	return &pb.RunningStep{Name: step.name, AgeSeconds: float64(age.Milliseconds()) / 1000}
}

func (r *runningSteps) get(session uint64, id task.ID) (runningStep, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	step, ok := r.bySession[session][id]
	return step, ok
}

func (r *runningSteps) replace(session uint64, steps map[task.ID]runningStep) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(steps) == 0 {
		delete(r.bySession, session)
		return
	}
	if r.bySession == nil {
		r.bySession = map[uint64]map[task.ID]runningStep{}
	}
	r.bySession[session] = steps
}

// forget drops the reports of the given sessions, or of all sessions if sessions is nil.
func (r *runningSteps) forget(sessions []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sessions == nil {
		r.bySession = nil
	}
	for _, id := range sessions {
		delete(r.bySession, id)
	}
}
