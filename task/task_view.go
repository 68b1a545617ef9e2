package task

import "slices"

// This file is the read API for single tasks. A live task, one that has not finished or been
// deleted, is stored in four compact parts: its record, shape, extra and cold fields (see "A task
// in memory" in doc.go). View.Task assembles them into a Task that the caller owns. LeaseOf,
// liveState, LiveQueue and LiveWork answer narrower questions without that copy.
//
// task_list_view.go lists live tasks, and history_view.go reads the finished ones that are in memory.

// Task is a copy of all data of one task. It remains valid when the machine changes.
type Task struct {
	ID            ID
	Queue         string
	Kind          string
	State         State
	Reason        Reason // why it is in this state
	Priority      uint8  // 0 to 9; 9 first
	Payload       []byte
	PayloadLen    uint32 // set even if Payload is nil
	PayloadOnDisk bool   // Payload is nil: read it from the state file

	// Attempts and their limits.
	Attempt         uint16 // attempts started, not counting Interruptions
	MaxAttempts     uint16
	Failures        uint16 // failed attempts
	WorkerDeaths    uint8  // attempts that ended because the worker died
	MaxWorkerDeaths uint8
	Timeout         Duration // per attempt

	// Times. A time that does not apply is 0.
	EnqueuedAt Time
	RunAt      Time // of a scheduled or blocked task
	ExpiresAt  Time // when its TTL ends, or 0
	GiveUpAt   Time // when its GiveUpAfter period ends, or 0
	StartedAt  Time // of the last lease
	FinishedAt Time // of a finished task or dead letter
	Deadline   Time // of a running attempt; see IsOverdue

	// The lease: the right of one worker to run the task.
	Token   uint64 // identifies the current or last lease
	Session uint64 // of a running task
	Worker  string // worker that holds or last held the lease

	// Options that it was enqueued with; see NewTask.
	UniqueKey    string
	UniqueWindow Duration // measured from the enqueue; 0 holds the key only until the task ends
	FairKey      string
	SingletonKey string
	Ordered      bool // it holds SingletonKey between attempts, so the key's tasks run in order
	StickyKey    string
	GiveUpAfter  Duration
	Cost         uint32
	Require      []Label // labels that the worker must have
	Labels       []Label
	TraceContext string
	Backoff      Backoff

	// Its dependencies and its origin.
	DependsOn       []ID   // parents that it still waits for, or waited for
	Predecessor     ID     // the task whose key it took by a debounce, until that task has ended
	Outdated        bool   // a later task has replaced or debounced it while it was live
	Parents         []Edge // all its dependencies; requires LevelFeatures
	OnParentFailure ParentFailure
	Workflow        ID     // 0 if it is in no workflow
	Ref             string // its name in the workflow
	RetryOf         ID     // the task that it repeats, or 0
	Schedule        string // schedule that created it, if any
	NominalTime     Time   // of the schedule's tick

	// What its attempts have recorded.
	Errors        []AttemptError // of the task and its steps, oldest first
	Interruptions []Interruption // the most recent, oldest first
	LostLeases    uint16         // consecutive leases that ended without an outcome; see MaxLostLeases
	Unreached     Unreached      // set while its leases end without reaching the handler
	Result        []byte
	ResultTypes   []byte // see result_types.go
	Progress      ProgressNote

	// Its batch, and the handling of its failure.
	Batch      ID // batch that it was added to, or 0
	CallbackOf ID // batch that enqueued it as a callback, or 0
	Callback   CallbackKind
	OnFailure  FailureHandler
	Failure    *FailedTask // the task whose failure it handles, or nil; see failure_task.go

	// HistorySequence is a finished task's position in its queue's history.
	HistorySequence uint64
	QueueNumber     uint32 // identifies Queue in the state file
	OriginQueue     string // queue to which a retry returns a dead letter, if it is not Queue
	SpawnedBy       ID     // the task whose child it is, or 0

	// Journal summarizes the task's durable steps. It has no entries unless the caller adds them;
	// see View.Journal and ReadJournal.
	Journal JournalPage

	// The state of its durable steps.
	KeyPrefix       string       // the start of its steps' idempotency keys, if that is not its ID
	AttemptBaseline uint16       // the attempts before its last progress; see LastAttempt
	Cancellation    Cancellation // the state of a graceful cancellation
	WaitingFor      []string     // the sorted names of the signals and mailboxes that a suspended task waits for
	Unreceived      uint32       // accepted signals and messages that the handler has not reached
	MissedSteps     []string     // entries that the handler had not reached when it last suspended or completed
	StepRetryAt     Time         // when the earliest backoff of a step ends, if the task is suspended on one

	retried failedStepAttempt // see FailingStep
	journal journal           // of a task that was decoded from a record
	steps   []byte            // its encoded stepState, likewise

	missing *missingValues // see LacksValues
}

// IsOverdue reports whether the task's attempt has reached its timeout, and keeps its lease until the
// worker answers or its session ends.
func (t *Task) IsOverdue() bool { return t.State == Running && t.Timeout > 0 && t.Deadline == 0 }

// Task returns a copy of a live task, or of one that has finished but is not yet in the state file.
// If it returns false, the task may still be in the history on disk.
func (v View) Task(id ID) (Task, bool) {
	if s := v.m.index.Get(id); s != 0 {
		return v.view(v.m.tasks.At(s)), true
	}
	ref, ok := v.m.recent.get(id)
	if !ok {
		return Task{}, false
	}
	return v.RecentFinishedAt(ref.queue, ref.seq)
}

// view returns a copy of a live task that shares no memory with the machine. If the payload has
// been evicted from memory, it sets PayloadOnDisk instead of Payload.
func (v View) view(r *record) Task {
	var t Task
	v.outline(&t, r)
	switch {
	case r.payload != 0:
		t.Payload = slices.Clone(v.m.arena.Get(r.payload, int(r.payloadLen)))
	case r.payloadLen > 0:
		t.PayloadOnDisk = true
	}
	if r.cold != 0 {
		c := v.m.coldOf(r)
		c.detach()
		t.fill(&c)
		t.Unreceived = c.journal.unreceived()
	}
	return t
}

// outline sets the fields of t that need no decoding or allocation: all but the payload and the
// cold fields.
func (v View) outline(t *Task, r *record) {
	v.outlineShape(t, v.m.tasks.shape(r))
	v.outlineRecord(t, r)
}

// outlineShape sets the fields of t that come from its shape, which many tasks share.
func (v View) outlineShape(t *Task, s *shape) {
	t.Queue = v.m.queues[s.queue].name
	t.QueueNumber = s.queue
	t.Kind = *v.m.kinds.At(s.kind)
	t.Priority = s.priority
	t.MaxAttempts = s.maxAttempts
	t.MaxWorkerDeaths = s.maxDeaths
	t.Timeout = Duration(s.timeout) * millisecond
}

// outlineRecord sets the fields of t that come from its record and extra.
func (v View) outlineRecord(t *Task, r *record) {
	t.ID = r.id
	t.State = r.state
	t.PayloadLen = r.payloadLen
	t.EnqueuedAt = r.enqueued

	x := v.m.tasks.extra(r)
	t.Reason = x.reason
	t.Attempt = x.attempt
	t.Failures = x.failures
	t.WorkerDeaths = x.deaths
	t.ExpiresAt = x.expires
	t.StartedAt = x.started
	t.Token = x.token

	// The remaining fields apply only in some states. A search reuses t for many tasks, so they
	// must be cleared first.
	t.RunAt = 0
	t.Deadline = 0
	t.FinishedAt = 0
	t.Session = 0
	t.Worker = ""
	t.setTimes(r.state, x.at)
	if r.state == Running {
		s := v.m.sessions.all[r.owner]
		t.Session = s.id
		t.Worker = s.worker
	}
}

// fill adds the cold fields to a task that outline has set. A task that is not running has no
// session to name its worker, so Worker comes from its last error.
func (t *Task) fill(c *cold) {
	t.setCold(c)
	if n := len(t.Errors); n > 0 && t.State != Running {
		t.Worker = t.Errors[n-1].Worker
	}
}

// LeaseOf returns the session and the token of a running task.
func (v View) LeaseOf(id ID) (session, token uint64, ok bool) {
	s := v.m.index.Get(id)
	if s == 0 {
		return 0, 0, false
	}
	r := v.m.tasks.At(s)
	if r.state != Running {
		return 0, 0, false
	}
	return v.m.sessions.all[r.owner].id, v.m.tasks.extra(r).token, true
}

// LiveQueue returns the queue of a live task, or "" if there is none with the ID.
func (v View) LiveQueue(id ID) string {
	if s := v.m.index.Get(id); s != 0 {
		return v.m.queueOf(v.m.tasks.At(s)).name
	}
	return ""
}

// Work is what a worker must accept in order to lease a task.
type Work struct {
	Queue, Kind string
	Require     []Label // shared, and must not be changed
	Failure     bool    // it is a failure task, which only a worker that names its kind receives
}

// Work returns what a worker must accept in order to lease the task.
func (t *Task) Work() Work {
	return Work{Queue: t.Queue, Kind: t.Kind, Require: t.Require, Failure: t.Failure != nil}
}

// LiveWork returns the Work of a live task, or the zero value if there is none with the ID.
func (v View) LiveWork(id ID) Work {
	s := v.m.index.Get(id)
	if s == 0 {
		return Work{}
	}

	rec := v.m.tasks.At(s)
	work := Work{Queue: v.m.queueOf(rec).name, Kind: v.m.kindOf(rec), Require: v.m.keysOf(rec).require}
	if len(work.Require) > 0 && work.Require[0] == namedKind {
		work.Failure = true
		work.Require = work.Require[1:]
	}
	return work
}

// Assigned reports whether id has already been assigned or skipped, so that no future task,
// workflow, batch or operation can have it.
func (v View) Assigned(id ID) bool { return id < v.m.nextID }

// LiveState returns the state of a live task, or None if there is none with the ID.
func (v View) LiveState(id ID) State { return v.m.liveState(id) }
