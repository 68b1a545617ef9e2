package task

// State is the lifecycle state of a task. docs/STATES.md shows the states and their transitions.
type State uint8

// The states. Their numbers are part of the log's and the state file's format.
const (
	// None is the state of a task that doesn't exist (yet).
	None State = iota
	// Scheduled waits for a future run time or for a retry's backoff.
	Scheduled
	// Blocked waits for other tasks or a signal or, as a failure task, for room in its queue.
	Blocked
	// Pending is ready to be leased.
	Pending
	// Running is leased by a worker.
	Running
	// Completed ended with a result.
	Completed
	// Cancelled was cancelled before it completed. The task's Reason says why.
	Cancelled
	// DeadLetter failed permanently, and is kept until it is retried, cancelled or deleted.
	DeadLetter

	stateCount
)

var stateNames = [stateCount]string{"none", "scheduled", "blocked", "pending", "running", "completed", "cancelled", "dead_letter"}

// String returns the name that users see.
func (s State) String() string {
	if s < stateCount {
		return stateNames[s]
	}
	return "invalid"
}

// Finished reports whether a task in this state has left memory for the history.
func (s State) Finished() bool { return s == Completed || s == Cancelled }

// Reason says why a task is a dead letter, was cancelled or is suspended.
type Reason uint8

// The reasons. Their numbers are part of the on-disk formats.
const (
	NoReason Reason = iota
	// ReasonFailed means that the worker reported a permanent failure.
	ReasonFailed
	// ReasonExhausted means that max_attempts attempts have failed.
	ReasonExhausted
	// ReasonExpired means that the task's TTL elapsed before it started, or its GiveUpAfter period
	// before it finished.
	ReasonExpired
	// ReasonPoison means that max_worker_deaths workers died while running it, or that it reached
	// MaxLostLeases.
	ReasonPoison
	// ReasonDependency means that a task it depended on didn't complete.
	ReasonDependency
	// ReasonCancelled means that a request cancelled the task.
	ReasonCancelled
	// ReasonReplaced means that a newer task with the same unique key replaced the task, or that a
	// backfill replaced the dead letter.
	ReasonReplaced
	// ReasonSuperseded means that a later tick of the task's schedule cancelled it under the
	// overlap policy.
	ReasonSuperseded
	// ReasonNotNeeded means that the task required the failure of a parent that completed.
	ReasonNotNeeded
	// ReasonParentCancelled means that the task is a child that was cancelled with or by the task
	// that spawned it.
	ReasonParentCancelled
	// ReasonSleeping means that the task is suspended and waits only for timers.
	ReasonSleeping
	// ReasonWaitingForSignal means that the task is suspended and waits for a signal, and possibly
	// for timers and children.
	ReasonWaitingForSignal
	// ReasonWaitingForChildren means that the task is suspended and waits for children, and
	// possibly for timers.
	ReasonWaitingForChildren
	// ReasonGraceExpired means that the task did not end before the deadline of its graceful
	// cancellation.
	ReasonGraceExpired

	reasonCount
)

var reasonNames = [reasonCount]string{
	"", "failed", "attempts_exhausted", "expired", "poison", "dependency_failed", "cancelled", "replaced", "superseded", "not_needed",
	"parent_cancelled", "sleeping", "waiting_for_signal", "waiting_for_children", "grace_expired",
}

// String returns the name that users see.
func (r Reason) String() string {
	if r < reasonCount {
		return reasonNames[r]
	}
	return "invalid"
}

// Cause says how one attempt ended without success.
type Cause uint8

// The causes. Their numbers are part of the on-disk formats.
const (
	CauseFailed Cause = iota
	CausePermanent
	CauseTimeout
	CauseWorkerLost

	causeCount
)

var causeNames = [causeCount]string{"failed", "permanent", "timeout", "worker_lost"}

// String returns the name that users see.
func (c Cause) String() string {
	if c < causeCount {
		return causeNames[c]
	}
	return "invalid"
}

// UniqueMode says what an enqueue does when its unique key is taken in its queue.
type UniqueMode uint8

// The modes. Their numbers are part of the log's format.
const (
	// UniqueReject refuses the new task and identifies the existing one.
	UniqueReject UniqueMode = iota
	// UniqueReturn returns the existing task. If that is of another kind, the new one is refused.
	UniqueReturn
	// UniqueReplace cancels the existing task and accepts the new one. If the existing task is in
	// progress or of another kind, the new one is refused.
	UniqueReplace
	// UniqueDebounce gives the existing task the new payload and labels, and postpones it. If the
	// existing task is in progress or of another kind, the new task is accepted and takes over the
	// key. It waits for a running one; see unique_predecessor.go.
	UniqueDebounce

	uniqueModeCount
)

// ParseReason parses the name of a dead letter reason.
func ParseReason(name string) (Reason, bool) {
	for r := ReasonFailed; r <= ReasonDependency; r++ {
		if reasonNames[r] == name {
			return r, true
		}
	}
	return NoReason, false
}

// ParseCause parses the name of a cause.
func ParseCause(name string) (Cause, bool) {
	for c := range causeCount {
		if causeNames[c] == name {
			return c, true
		}
	}
	return 0, false
}
