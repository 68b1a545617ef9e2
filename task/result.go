package task

// Result is a command's outcome.
type Result struct {
	Code   Code
	Items  []Item
	Leased []Leased
	// Written has the entry of each write of a WriteJournal.
	Written []JournalEntry
	// Replayed means that this is the recorded response to an earlier command, and that nothing was applied.
	Replayed bool
}

// Item is the outcome of one part of a command.
type Item struct {
	ID    ID
	Other uint64
	Code  Code
	State State
}

// Leased is a task that was granted to a session. It is a copy: it stays valid.
type Leased struct {
	ID            ID
	Token         uint64
	Queue         string
	Kind          string
	Payload       []byte
	PayloadOnDisk bool // Payload is nil: read it from the state file
	Attempt       uint16
	MaxAttempts   uint16
	Priority      uint8
	WorkerDeaths  uint8
	Redelivered   bool // it was leased before, or this result is replayed
	Timeout       Duration
	EnqueuedAt    Time
	FairKey       string
	Labels        []Label
	TraceContext  string
	Schedule      string          // that made it; empty: none
	NominalTime   Time            // of the schedule's tick
	Parents       []ParentOutcome // of a task that depends on others: how they ended, with results up to 256 KiB together
	Batch         ID
	CallbackOf    ID // the batch that enqueued it
	Callback      CallbackKind
	Journal       *JournalPage // the first page; nil: it has no entries
}

// Revoked is a lease that ended without an outcome of its worker.
type Revoked struct {
	Session uint64
	ID      ID
	Token   uint64
	Why     RevokeReason
}

// StopRequest asks the session that holds a lease to end the attempt. The lease goes on until it has.
type StopRequest struct {
	Session uint64
	Lease   LeaseRef
}

// RevokeReason says why a lease ended.
type RevokeReason uint8

// The reasons.
const (
	// NotRevoked ended with an outcome of its worker.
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

// Effects is what the members outside the machine need to know about what an entry did.
type Effects struct {
	// Ready are queues that gained pending tasks, each once.
	Ready []string
	// Revoked are leases that ended without an outcome of their worker.
	Revoked []Revoked
	// Stopping are leases whose workers are asked to stop; they hold them until they have.
	Stopping []StopRequest
	// Closed are sessions that ended.
	Closed []uint64
	// Drained are sessions that take no more from now on.
	Drained []uint64
	// RefusedCallbacks counts the callbacks of batches that couldn't be enqueued, each time that one was tried.
	RefusedCallbacks int
	// ExpiredBatches counts the batches that nobody closed in time.
	ExpiredBatches int
	// Checksums are the entry's own commands of this kind.
	Checksums []Checksum
	// Image is the state file that takes the place of the state behind this entry; of timeline 0: none.
	Image InstallImage
}
