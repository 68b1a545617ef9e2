package task

// Time is microseconds since the Unix epoch, UTC. Zero: not set.
type Time = int64

// Duration is in microseconds. Zero: not set.
type Duration = int64

// Command is a change of the state, proposed through the log. opcode.go lists the types that there are.
type Command interface {
	opcode() opcode
	encode(b []byte) []byte
}

// Inner is the command that a Request or an Audited carries, be it within the other, or else the command itself.
func Inner(c Command) Command {
	for {
		switch x := c.(type) {
		case *Request:
			c = x.Command
		case *Audited:
			if x.Command == nil {
				return c
			}
			c = x.Command
		default:
			return c
		}
	}
}

// Request makes a command idempotent by an ID that the caller chose (up to 64 bytes), remembered for 24 h.
type Request struct {
	ID      string
	Command Command
	// Owner scopes ID to a caller; empty: the ID is shared. See LevelRequestOwners.
	Owner string
	// SkipShared, with Owner, ignores the shared response for ID: the proposer found that it belongs to another caller.
	SkipShared bool
}

// Label is one label of a task or worker.
type Label struct{ Key, Value string }

// Backoff is how long a failed task waits before its next attempt: Initial * Multiplier^(failures-1), at most Maximum,
// of which the upper half is jittered. Delays, where given, take its place; the last one repeats.
type Backoff struct {
	Initial    Duration
	Maximum    Duration
	Multiplier uint32 // in thousandths: 2000 doubles
	Delays     []Duration
}

// IsZero reports whether nothing is set.
func (b Backoff) IsZero() bool {
	return b.Initial == 0 && b.Maximum == 0 && b.Multiplier == 0 && len(b.Delays) == 0
}

// NewTask is a task to accept. Zero fields come from the queue's settings.
type NewTask struct {
	Queue           string
	Kind            string
	Payload         []byte
	Priority        uint8 // 0 to 9; 9 first
	RunAt           Time  // absolute, or
	Delay           Duration
	MaxAttempts     uint16
	MaxWorkerDeaths uint8
	Timeout         Duration // an attempt's
	TTL             Duration // until it must have started
	UniqueKey       string
	UniqueMode      UniqueMode
	UniqueWindow    Duration // counted from the enqueue; 0: until the task ends
	FairKey         string
	Labels          []Label // sorted by key
	TraceContext    string
	Backoff         Backoff
	DependsOn       []ID // parents that were live when the proposer looked
	ParentsDone     []ID // parents that the proposer found completed in the history
	RetryOf         ID
	SingletonKey    string   // one task of its queue with this key runs at a time
	Ordered         bool     // with SingletonKey: the key stays taken until the task has ended, also between its attempts
	StickyKey       string   // it goes to the worker that ran the last task of its queue with this key, if that comes in time
	Require         []Label  // that the worker must have, sorted by key
	MaxWait         Duration // with UniqueDebounce: how long after the first enqueue it is put off at most; 0: no limit
	Ref             string   // its name in a graph
	Edges           []Edge   // further parents, and when it runs
	OnParentFailure ParentFailure
	Ended           []ParentOutcome // parents that the proposer found in the history, with their results
	Batch           ID              // that it is added to; 0: none
	AddedBy         LeaseRef        // of a running member of Batch, which admits the task although the batch is closed
	Steps           []JournalEntry  // its initial journal
	SpawnedBy       ID              // the task whose child it is; 0: none

	callbackOf ID // the batch that enqueues it; 0: none
	callback   CallbackKind
}

// Enqueue accepts tasks, each with a result of its own: Items[i] = {ID, Code, State}, Code OK, Existing or
// an error. With UniqueTaken and Existing, ID is the task that has the key. ResolveAgain refuses the whole command.
// Idempotent by (Producer, Sequence, Part) or, wrapped in a Request, by the request's ID. Parts let one call travel in
// several log entries; a call is always cut in the same way.
type Enqueue struct {
	Producer   uint64
	Sequence   uint64
	Part       uint32
	AckedBelow uint64
	Tasks      []NewTask
	Owner      string // the caller; the Producer of another owner is an UnknownProducer
}

// OpenProducer registers a producer: Items[0].ID is its ID.
type OpenProducer struct {
	Name  string
	Owner string // the caller who may use it; see LevelRequestOwners
}

// QueueWeight is a queue that a session serves, in proportion to the weight (1 to 1000).
//
// From levelQueuePatterns on, Queue may be a pattern, as MatchQueue reads it. All queues that it stands for share its weight. A queue that
// several of a session's entries stand for belongs to the one with its name, else to the longest pattern.
type QueueWeight struct {
	Queue  string
	Weight uint16
	// MaxRunning is how many tasks of the queue, or of each queue of a pattern, the session may run at once; 0: any number. From
	// levelQueuePatterns on.
	MaxRunning uint16
}

// OpenSession registers a worker: Items[0].ID is the session's ID.
type OpenSession struct {
	Worker string // the name that people see as worker_id
	Pool   string
	Queues []QueueWeight
	Kinds  []string // empty: any
	Labels []Label
}

// CloseSession ends a session in an orderly way: its leases go back without burning an attempt.
type CloseSession struct{ Session uint64 }

// DrainSession has a session take no more: what it holds it finishes, and nothing else is leased to it. The mark stays until
// the session ends, whoever leads. Items[0].Code is UnknownSession for one that has ended; a repeat changes nothing.
type DrainSession struct{ Session uint64 }

// Expiry is one session whose worker has been silent for too long.
type Expiry struct {
	Session uint64
	// Started are the tokens of tasks that the worker acknowledged starting; only these count as worker deaths.
	Started []uint64
}

// ExpireSessions ends sessions whose workers died. Term is the proposer's: under another term it is refused, so that
// an old leader that wakes up expires nothing. Items[i].Code is each session's outcome.
type ExpireSessions struct {
	Term     uint64
	Sessions []Expiry
}

// Silence is how long a worker hadn't been heard of when this was proposed; 0: it has been heard again.
type Silence struct {
	Session uint64
	For     Duration
}

// MarkSilent notes since when workers have been silent, so that the next leader counts from there: a dead worker doesn't
// live for ever under leaders that don't. Term is the proposer's: under another term it is refused. Items[i].Code is each
// session's outcome.
type MarkSilent struct {
	Term     uint64
	Silences []Silence
}

// Lease grants up to Max pending tasks of the session's queues to it: Items[i] = {ID, Other: token, State}, and Leased
// has what the worker needs.
type Lease struct {
	Session uint64
	Max     uint32
}

// OutcomeKind is how an attempt ended.
type OutcomeKind uint8

// The outcomes. Their numbers are part of the log's format.
const (
	OutcomeComplete OutcomeKind = iota
	OutcomeFail
	OutcomeFailPermanent
	// OutcomeSnooze puts the task back for Delay, without burning the attempt.
	OutcomeSnooze
	// OutcomeRelease gives it back at once, without burning the attempt.
	OutcomeRelease
	// OutcomeCrash reports that the handler's process died, which counts as a worker death. It requires LevelCrashOutcome.
	OutcomeCrash
	// OutcomeSuspend ends the lease until the journal entries in Await are ready, without counting the attempt. It requires LevelSteps.
	OutcomeSuspend

	outcomeCount
)

// Outcome is the end of one attempt. Token must be the lease's.
type Outcome struct {
	ID      ID
	Token   uint64
	Kind    OutcomeKind
	Data    []byte       // result, or error text
	Delay   Duration     // of a snooze; or the least backoff after a failure
	Revoke  RevokeReason // of an outcome that the leader proposes: what the worker is told; NotRevoked: nothing
	Session uint64       // 0: any; else the lease must be this session's
	Await   []uint32     // of a suspension: entry numbers; empty: all pending entries
	First   bool         // of a suspension: one ready entry is enough
}

// Finish records outcomes: Items[i] = {ID, Code, State}, State being the task's after it. NotLive asks the proposer
// to look in the history, where the recorded outcome is found by its token.
type Finish struct{ Outcomes []Outcome }

// ProgressItem is a worker's sign of progress.
type ProgressItem struct {
	ID      ID
	Token   uint64
	Percent uint8
	Message string // at most 1 KiB
}

// Progress records signs of progress: Items[i] = {ID, Code, State}.
type Progress struct{ Items []ProgressItem }

// Cancel ends tasks: Items[i] = {ID, Code, State}.
type Cancel struct{ IDs []ID }

// Replace has a new task take the place of one that is scheduled, pending or a dead letter, which ends as cancelled by the same step: no
// worker gets both. Items[0] is the new one's as with Enqueue; or NotLive or WrongState with the old one's ID, and nothing was changed.
// A task of a workflow or batch stays what it is, and only gets the new one's payload, queue, priority and timeout: Items[0] has its ID.
type Replace struct {
	ID   ID
	Task NewTask
}

// Retry makes dead letters and scheduled tasks pending: Items[i] = {ID, Code, State}.
type Retry struct{ IDs []ID }

// Delete removes live tasks that aren't running: Items[i] = {ID, Code, State}.
type Delete struct {
	IDs []ID
	// Only those in this state; None: in any. Whoever deletes what a list showed says which state the list was of, as the
	// task may have changed since.
	Only State
}

// FinishedRef names a finished task as the proposer read it in the history.
type FinishedRef struct {
	ID       ID
	Queue    uint32
	Sequence uint64
}

// DeleteFinished removes finished tasks from the history: Items[i] = {ID, Code}.
type DeleteFinished struct{ Refs []FinishedRef }

// Reset takes running tasks from their workers, back to pending without burning an attempt: Items[i] = {ID, Code, State}.
type Reset struct{ IDs []ID }

// ResetQuiet is a Reset of those of the tasks that run and have shown no sign of progress since a time. It is held against the
// state when it is executed: a task that has shown progress, or runs anew, since the caller looked stays with its worker, and
// answers WrongState.
type ResetQuiet struct {
	IDs    []ID
	Before Time
}

// Reschedule changes when waiting tasks run, or their priority: Items[0] = {ID, Code, State}.
type Reschedule struct {
	ID       ID
	RunAt    Time // absolute, or
	Delay    Duration
	KeepTime bool  // leave the run time
	Priority uint8 // 0 to 9, or KeepPriority
}

// KeepPriority leaves a task's priority as it is.
const KeepPriority = 255

// Move puts waiting tasks and dead letters into another queue: Items[i] = {ID, Code, State}.
type Move struct {
	IDs   []ID
	Queue string
}

// SetQueue changes the named settings of a queue, which it creates.
type SetQueue struct {
	Queue    string
	Fields   SettingsField
	Settings QueueSettings
}

// QueueMode is what a queue does.
type QueueMode uint8

// The modes. Their numbers are part of the formats.
const (
	// QueueOpen takes and hands out tasks.
	QueueOpen QueueMode = iota
	// QueuePaused takes tasks and hands none out.
	QueuePaused
	// QueueDraining hands out tasks and takes none.
	QueueDraining

	queueModeCount
)

// SetQueueMode pauses, drains or reopens a queue.
type SetQueueMode struct {
	Queue string
	Mode  QueueMode
}

// DeleteQueue removes a queue that has no task but finished ones, with its settings and history.
type DeleteQueue struct{ Queue string }

// PurgeQueue deletes the waiting tasks (scheduled, blocked, pending) that are there now, in steps that Ticks continue.
// Items[0].Other is their number.
type PurgeQueue struct{ Queue string }

// Tick lets the timers that are due fire, up to the bound on transitions, and continues what earlier commands began.
type Tick struct{}

// Checksum has every member take the hash of its state after this entry, and tells what a strict majority of the voters
// agreed on for an earlier one: Hash after the entry of index Agreed; 0: nothing yet. It changes nothing: the owner of the
// machine finds it in Effects.
type Checksum struct {
	Agreed uint64
	Hash   uint64
}

// RaiseFeatureLevel has the cluster use features up to a level, which all members must support: one that doesn't can't execute
// it, and ends. Code Invalid: the level is higher already.
type RaiseFeatureLevel struct{ Level uint32 }
