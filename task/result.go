package task

// Applying a log entry returns a Result for each command, which is the response to its proposer,
// and the Effects of the whole entry. The machine does no I/O, so its owner, the code that calls
// Apply, must act on the effects. The comment of each command says what the fields of its Result
// mean.

// Result is a command's outcome.
type Result struct {
	Code   Code     // the result of the command as a whole
	Items  []Item   // the results of its parts, such as each task of an Enqueue
	Leased []Leased // the tasks that a Lease hands out

	// Written has the entry of each write of a WriteJournal.
	Written []JournalEntry
	// Notes has, for each write of a WriteJournal, what the worker must know about its task
	// afterwards. It is nil below LevelStepRules.
	Notes []WriteNotes

	// Replayed means that this is the recorded response to an earlier command, and that nothing was
	// applied.
	Replayed bool
	// Partial means that a Lease stopped at LeaseBytes, so more tasks may be eligible.
	Partial bool
}

// Item is the outcome of one part of a command.
type Item struct {
	ID    ID
	Other uint64 // depends on the command; for a Lease, it is the fencing token
	Code  Code
	State State
}

// Leased is a copy of a task that was leased to a session. It remains valid when the machine changes.
type Leased struct {
	ID    ID
	Token uint64
	Queue string
	Kind  string

	Payload []byte
	// Unread is the size of the payload if the machine's owner has put off reading it from disk until
	// the task is sent to its worker, and otherwise 0.
	Unread int
	// PayloadOnDisk means that Payload is nil, and must be read from the state file.
	PayloadOnDisk bool

	Attempt      uint16
	MaxAttempts  uint16
	Priority     uint8
	WorkerDeaths uint8
	Redelivered  bool // the task was leased before, or this result is replayed
	Timeout      Duration
	EnqueuedAt   Time
	FairKey      string
	Labels       []Label
	TraceContext string

	Schedule    string // schedule that created it, if any
	NominalTime Time   // the time of the schedule's tick, without jitter

	Parents    []ParentOutcome // outcomes of its parents, with up to 256 KiB of results in total
	Batch      ID              // the batch that the task belongs to, or 0
	CallbackOf ID              // the batch whose callback the task is, or 0
	Callback   CallbackKind    // which of that batch's callbacks the task is
	Failure    *FailedTask     // nil unless it is a failure task
	Journal    *JournalPage    // first page, or nil if the journal is empty

	FeatureLevel    uint32 // the cluster's feature level, or 0 below LevelStepRules
	KeyPrefix       string // starts the steps' idempotency keys; empty means the task's ID
	CancelRequested bool   // a graceful cancellation waits to be delivered

	// StepPause is positive if the task must not start steps under this lease. The handler still
	// runs, and the worker snoozes the task for this long if it would start a step. The leader sets
	// StepPause for tasks that get no turn while memory or one of their quotas is nearly full.
	StepPause Duration
	// MaxWorkerDeaths is the number of worker deaths at which the task is quarantined. It is 0 below
	// levelOneDeath.
	MaxWorkerDeaths uint8
	// AttemptsLeft is how many attempts may still fail, including this one. It is 0 below
	// levelAttemptsLeft.
	AttemptsLeft uint16
	// UnreachedFor is how long consecutive leases have not reached the handler; see Unreached.
	UnreachedFor Duration

	// From LevelRun, steps take their default attempts and backoff from the following fields.

	// AttemptBaseline is the number of attempts before the task last made progress. Those attempts do
	// not count toward MaxAttempts.
	AttemptBaseline uint16
	// Backoff is the task's backoff, or zero for the default. Its delays must not be modified.
	Backoff Backoff
}

// Revoked is a lease that ended without an outcome from its worker.
type Revoked struct {
	Session uint64
	ID      ID
	Token   uint64
	Why     RevokeReason
}

// StopRequest asks the session that holds a lease to end the attempt. The lease remains valid until
// the attempt ends.
type StopRequest struct {
	Session uint64
	Lease   LeaseRef
}

// RevokeReason says why a lease ended.
type RevokeReason uint8

// The reasons.
const (
	// NotRevoked means that the worker reported the outcome.
	NotRevoked RevokeReason = iota
	// RevokedCancelled means that the task was cancelled.
	RevokedCancelled
	// RevokedTimeout means that the attempt exceeded its timeout.
	RevokedTimeout
	// RevokedReset means that a Reset command requeued the task.
	RevokedReset
	// RevokedUnlisted means that the leader took the lease back, for example because the worker did
	// not list it among those that it holds.
	RevokedUnlisted

	revokeCount
)

var revokeNames = [revokeCount]string{"", "cancelled", "timeout", "reset", "unlisted"}

// String returns the name that workers see.
func (r RevokeReason) String() string {
	if r < revokeCount {
		return revokeNames[r]
	}
	return "invalid"
}

// Effects describes the consequences of an entry that the machine's owner must act on.
type Effects struct {
	// Ready lists the queues that gained tasks to lease, each once; see announce.go.
	Ready []string

	// Revoked lists the leases that ended without an outcome from their worker.
	Revoked []Revoked
	// Stopping lists the leases whose workers are asked to stop. Each lease remains valid until its
	// attempt ends.
	Stopping []StopRequest
	// Cancelling lists the leases whose tasks were cancelled gracefully.
	Cancelling []StopRequest
	// Overdue lists the last attempts that have reached their timeout, and keep their lease until the
	// leader knows that they have started; see lease_overdue.go.
	Overdue []StopRequest

	// Closed lists the sessions that ended.
	Closed []uint64
	// Drained lists the sessions that started draining.
	Drained []uint64

	// Quarantined lists the tasks that reached their limit on worker deaths or lost leases.
	Quarantined []Quarantine
	// RefusedCallbacks counts the refused attempts to enqueue batch callbacks.
	RefusedCallbacks int
	// ExpiredBatches counts the batches that were closed by their idle timeout.
	ExpiredBatches int

	// Checksums holds the entry's Checksum commands.
	Checksums []Checksum
	// Image identifies the state file that replaces the state after this entry. Its Timeline is 0 if
	// there is none.
	Image InstallImage
}
