package task

import (
	"cmp"
	"math"
	"slices"
)

// Task is a copy of all data of one task. It remains valid when the machine changes.
type Task struct {
	ID              ID
	Queue           string
	Kind            string
	State           State
	Reason          Reason
	Priority        uint8
	Payload         []byte
	PayloadLen      uint32
	PayloadOnDisk   bool // Payload is nil: read it from the state file
	Attempt         uint16
	MaxAttempts     uint16
	Failures        uint16
	WorkerDeaths    uint8
	MaxWorkerDeaths uint8
	Timeout         Duration
	EnqueuedAt      Time
	RunAt           Time // of a scheduled task
	ExpiresAt       Time
	StartedAt       Time // of the last lease
	FinishedAt      Time // of a finished task or dead letter
	Deadline        Time // of a running attempt
	Token           uint64
	Session         uint64 // of a running task
	Worker          string // worker that holds or last held the lease
	UniqueKey       string
	UniqueWindow    Duration // measured from the enqueue; 0 holds the key only until the task ends
	FairKey         string
	SingletonKey    string
	Ordered         bool // it holds SingletonKey between attempts, so the key's tasks run in order
	StickyKey       string
	Require         []Label // labels that the worker must have
	Labels          []Label
	TraceContext    string
	Backoff         Backoff
	DependsOn       []ID   // parents that it still waits for, or waited for
	Parents         []Edge // all its dependencies; kept from feature level 3 on
	OnParentFailure ParentFailure
	Workflow        ID     // 0 if it is in no workflow
	Ref             string // its name in the workflow
	RetryOf         ID
	Schedule        string         // schedule that created it, if any
	NominalTime     Time           // of the schedule's tick
	Errors          []AttemptError // of the task and its steps, oldest first
	Interruptions   []Interruption // the most recent, oldest first
	LostLeases      uint16         // consecutive leases that ended without an outcome; see MaxLostLeases
	Unreached       Unreached
	Result          []byte
	Progress        ProgressNote
	Batch           ID // batch that it was added to, or 0
	CallbackOf      ID // batch that enqueued it as a callback, or 0
	Callback        CallbackKind
	OnFailure       FailureHandler
	Failure         *FailedTask // nil unless it is a failure task
	// HistorySequence is a finished task's position in its queue's history.
	HistorySequence uint64
	QueueNumber     uint32
	OriginQueue     string // queue to which a retry returns a dead letter, if it is not Queue
	SpawnedBy       ID     // the task whose child it is, or 0
	// Journal has no entries unless a reader adds them; see Machine.Journal and ReadJournal.
	Journal JournalPage

	KeyPrefix       string // the start of its steps' idempotency keys, if that is not its ID
	AttemptBaseline uint16 // the attempts before its last progress; see LastAttempt
	Cancellation    Cancellation
	WaitingFor      []string // the sorted names of the signals and mailboxes that a suspended task waits for
	Unreceived      uint32   // accepted signals and messages that the handler has not reached
	MissedSteps     []string // entries that the handler had not reached when it last suspended or completed
	StepRetryAt     Time     // when the earliest backoff of a step ends, if the task is suspended on one

	retried retriedStep // see FailingStep
	journal journal     // of a task that was decoded from a record
	steps   []byte      // its encoded stepState, likewise

	missing *missingValues // see LacksValues
}

// AttemptError is the error of one attempt of a task, or of one of its steps.
type AttemptError struct {
	At      Time
	Attempt uint16
	Cause   Cause
	Message string
	Worker  string

	// These fields are set if the attempt was a step's. They require LevelStepAttempts.
	Step        string
	StepAttempt uint32
}

// ProgressNote is a task's last progress report.
type ProgressNote struct {
	At      Time
	Percent uint8
	Message string
}

// ListFilter selects live tasks. Zero fields select all.
type ListFilter struct {
	Queue    string
	Kind     string
	States   []State
	Worker   string
	QuietFor Time // selects running tasks without progress since this time
	Batch    ID
	Label    Label // required label; ignored if its key is empty
	After    ID    // only higher IDs; the cursor of a forward listing
	Limit    int
	Bytes    int // List also stops once it has copied this much; 0 is unlimited
	Scan     int // maximum tasks to examine; a task skipped by queue, kind or state counts as a fraction

	Within []string // only queues that match one of these patterns; nil matches all

	Below       ID   // only lower IDs; 0 is unbounded
	Backwards   bool // list in descending order, with Below as the cursor
	OmitPayload bool // don't copy payloads
}

// Task returns a live task, or one that finished and isn't committed to disk yet.
func (m *Machine) Task(id ID) (Task, bool) {
	if s := m.index.get(id); s != 0 {
		return m.view(m.tasks.at(s)), true
	}
	ref, ok := m.recent.get(id)
	if !ok {
		return Task{}, false
	}
	return m.RecentFinishedAt(ref.queue, ref.seq)
}

// view copies a live task.
func (m *Machine) view(r *record) Task {
	var t Task
	m.outline(&t, r)
	switch {
	case r.payload != 0:
		t.Payload = slices.Clone(m.arena.get(r.payload, int(r.payloadLen)))
	case r.payloadLen > 0:
		t.PayloadOnDisk = true
	}
	if r.cold != 0 {
		c := m.coldOf(r)
		c.clone()
		t.fill(&c)
		t.Unreceived = c.journal.unreceived()
	}
	return t
}

// outline copies the fields of a task's record, shape and extra.
func (m *Machine) outline(t *Task, r *record) {
	m.outlineShape(t, m.tasks.shape(r))
	m.outlineRecord(t, r)
}

func (m *Machine) outlineShape(t *Task, s *shape) {
	t.Queue, t.QueueNumber, t.Kind, t.Priority = m.queues[s.queue].name, s.queue, *m.kinds.at(s.kind), s.priority
	t.MaxAttempts, t.MaxWorkerDeaths, t.Timeout = s.maxAttempts, s.maxDeaths, Duration(s.timeout)*1000
}

func (m *Machine) outlineRecord(t *Task, r *record) {
	x := m.tasks.extra(r)
	t.ID, t.State, t.Reason, t.PayloadLen = r.id, r.state, x.reason, r.payloadLen
	t.Attempt, t.Failures, t.WorkerDeaths = x.attempt, x.failures, x.deaths
	t.EnqueuedAt, t.ExpiresAt, t.StartedAt, t.Token = r.enqueued, x.expires, x.started, x.token
	t.RunAt, t.Deadline, t.FinishedAt = 0, 0, 0
	t.setTimes(r.state, x.at)
	t.Session, t.Worker = 0, ""
	if r.state == Running {
		s := m.sessions.all[r.owner]
		t.Session, t.Worker = s.id, s.worker
	}
}

// fill adds a task's cold fields.
func (t *Task) fill(c *cold) {
	t.setCold(c)
	if n := len(t.Errors); n > 0 && t.State != Running {
		t.Worker = t.Errors[n-1].Worker
	}
}

// LeaseOf returns the session and the token of a running task.
func (m *Machine) LeaseOf(id ID) (session, token uint64, ok bool) {
	s := m.index.get(id)
	if s == 0 {
		return 0, 0, false
	}
	r := m.tasks.at(s)
	if r.state != Running {
		return 0, 0, false
	}
	return m.sessions.all[r.owner].id, m.tasks.extra(r).token, true
}

// List returns the live tasks that match f, in ascending or descending ID order. It also returns the cursor from which to continue, or 0 if
// no tasks remain.
func (m *Machine) List(f ListFilter) ([]Task, ID) {
	var out []Task
	copied := 0
	cursor := m.walk(&f, func(r *record) {
		out = append(out, m.listed(r, &f))
		if copied += len(out[len(out)-1].Payload) + len(m.coldBytes(r)); f.Bytes > 0 && copied >= f.Bytes {
			f.Limit = len(out)
		}
	})
	return out, cursor
}

// Count returns how many tasks List would return if it had no limit, and its cursor. It copies none of them.
func (m *Machine) Count(f ListFilter) (n uint64, cursor ID) {
	f.Limit = math.MaxInt
	cursor = m.walk(&f, func(*record) { n++ })
	return n, cursor
}

// walk calls take for the tasks that List returns, and returns its cursor.
func (m *Machine) walk(f *ListFilter, take func(r *record)) (cursor ID) {
	taken := 0
	return m.search(&Search{ListFilter: *f}, func(r *record) bool {
		taken++
		take(r)
		return taken < f.Limit
	})
}

// runningBetween returns the running tasks with IDs strictly between after and below, in ascending order, without scanning waiting tasks.
// It returns false if more than limit tasks are running in total. A below or limit of 0 is unbounded.
func (m *Machine) runningBetween(after, below ID, limit int) ([]slot, bool) {
	n := 0
	for _, s := range m.sessions.all[1:] {
		if s != nil {
			n += int(s.running)
		}
	}
	if limit != 0 && n > limit {
		return nil, false
	}
	found := make([]slot, 0, n)
	for _, s := range m.sessions.all[1:] {
		if s == nil {
			continue
		}
		for i := s.head; i != 0; i = m.tasks.at(i).next {
			if id := m.tasks.at(i).id; id > after && (below == 0 || id < below) {
				found = append(found, i)
			}
		}
	}
	slices.SortFunc(found, func(a, b slot) int { return cmp.Compare(m.tasks.at(a).id, m.tasks.at(b).id) })
	return found, true
}

func (m *Machine) listed(r *record, f *ListFilter) Task {
	if !f.OmitPayload {
		return m.view(r)
	}
	bare := *r
	bare.payload = 0
	t := m.view(&bare)
	t.PayloadOnDisk = false // omitted on request, so the caller must not read it from disk
	return t
}

// matches evaluates the filter's conditions on batch, worker, label and progress.
func (m *Machine) matches(r *record, f *ListFilter) bool {
	switch {
	case f.Batch != 0 && m.batchOf(r) != f.Batch,
		f.Worker != "" && (r.state != Running || m.sessions.all[r.owner].worker != f.Worker):
		return false
	}
	if f.Label.Key != "" && !m.hasLabel(r, f.Label) {
		return false
	}
	if f.QuietFor == 0 {
		return true
	}
	return r.state == Running && m.lastProgress(r) < f.QuietFor
}

// RecentFinished returns up to limit tasks of a queue's history that are not yet committed to disk, starting at the sequence from. It
// returns fewer once they take ReadBytes.
func (m *Machine) RecentFinished(number uint32, from uint64, limit int) (out []Task) {
	size := 0
	for _, list := range m.recentLists(number, from) {
		for i := 0; i < len(list) && len(out) < limit && size < ReadBytes; i++ {
			if t, ok := m.decodeRecent(number, &list[i]); ok {
				out, size = append(out, t), size+t.Size()
			}
		}
	}
	return out
}

// RecentFinishedAt returns the task at a sequence of a queue's history, if it is not yet committed to disk.
func (m *Machine) RecentFinishedAt(number uint32, sequence uint64) (Task, bool) {
	for _, list := range m.recentLists(number, sequence) {
		if len(list) > 0 && list[0].Sequence == sequence {
			return m.decodeRecent(number, &list[0])
		}
	}
	return Task{}, false
}

// recentLists returns a queue's finished tasks from the sequence from on: those in the frozen checkpoint, and the later ones.
func (m *Machine) recentLists(number uint32, from uint64) (lists [2][]Finished) {
	if number == 0 || int(number) >= len(m.queues) {
		return lists
	}
	if cp := m.dirty.cp; cp != nil {
		if i, ok := slices.BinarySearchFunc(cp.History, number, func(c HistoryChunk, n uint32) int { return int(c.Queue) - int(n) }); ok {
			lists[0] = cp.History[i].Tasks
		}
	}
	lists[1] = m.queues[number].recent
	for i, list := range lists {
		if len(list) > 0 && from > list[0].Sequence {
			lists[i] = list[min(from-list[0].Sequence, uint64(len(list))):]
		}
	}
	return lists
}

// decodeRecent copies a finished task of a queue. It returns false if the task was deleted or trimmed.
func (m *Machine) decodeRecent(number uint32, f *Finished) (Task, bool) {
	if ref, ok := m.recent.get(f.ID); !ok || ref != (recentRef{number, f.Sequence}) || f.Sequence < m.queues[number].history.first {
		return Task{}, false
	}
	t, err := DecodeFinished(f.Record)
	if err != nil {
		panic("task: a finished task in memory doesn't decode")
	}
	m.CorrectFinished(&t)
	t.Payload, t.PayloadOnDisk = slices.Clone(f.Payload), f.PayloadOnDisk
	t.missing = f.missing
	return t, true
}

// LiveState returns the state of a live task, or None if there is none with the ID.
func (m *Machine) LiveState(id ID) State {
	if s := m.index.get(id); s != 0 {
		return m.tasks.at(s).state
	}
	return None
}

// LiveQueue returns the queue of a live task, or "" if there is none with the ID.
func (m *Machine) LiveQueue(id ID) string {
	if s := m.index.get(id); s != 0 {
		return m.queueOf(m.tasks.at(s)).name
	}
	return ""
}

// Assigned reports whether id has already been assigned or skipped, so that no future task, workflow, batch or operation can have it.
func (m *Machine) Assigned(id ID) bool { return id < m.nextID }
