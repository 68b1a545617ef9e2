package task

// Applying a log entry returns a Result for each command, which is the response to its proposer,
// and the Effects of the whole entry, which the machine's owner must act on. The comment of each
// command says what the fields of its Result mean.

// Result is a command's outcome.
type Result struct {
	Code   Code
	Items  []Item
	Leased []Leased

	// Written has the entry of each write of a WriteJournal.
	Written []JournalEntry
	// Notes has the rest of each write's result. It is nil below LevelStepRules.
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
	Other uint64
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
	// Unread is the size of a payload that the machine's owner has left on disk until the task is
	// sent.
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
	NominalTime Time   // of the schedule's tick

	Parents    []ParentOutcome // outcomes of its parents, with up to 256 KiB of results in total
	Batch      ID
	CallbackOf ID // the batch that enqueued it
	Callback   CallbackKind
	Failure    *FailedTask  // nil unless it is a failure task
	Journal    *JournalPage // first page, or nil if the journal is empty

	FeatureLevel    uint32 // 0 below LevelStepRules
	KeyPrefix       string // see Task.KeyPrefix
	CancelRequested bool   // a graceful cancellation waits to be delivered

	// StepPause is set by the leader if the task must not start steps, because memory is nearly full.
	StepPause Duration
	// MaxWorkerDeaths is 0 below levelOneDeath.
	MaxWorkerDeaths uint8
	// AttemptsLeft is how many attempts may still fail, including this one. It is 0 below
	// levelAttemptsLeft.
	AttemptsLeft uint16
	// UnreachedFor is how long consecutive leases have not reached the handler; see Unreached.
	UnreachedFor Duration

	// From LevelRun, steps take their default attempts and backoff from these fields.
	AttemptBaseline uint16  // see Task.AttemptBaseline
	Backoff         Backoff // zero for the default; its delays must not be modified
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
	RevokedCancelled
	RevokedTimeout
	RevokedReset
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
	// Ready lists the queues that gained tasks to lease, each once.
	Ready []string

	// Revoked lists the leases that ended without an outcome from their worker.
	Revoked []Revoked
	// Stopping lists the leases whose workers are asked to stop. Each lease remains valid until its
	// attempt ends.
	Stopping []StopRequest
	// Cancelling lists the leases whose tasks were cancelled gracefully.
	Cancelling []StopRequest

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
