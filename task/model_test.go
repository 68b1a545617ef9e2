package task_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// The built-in defaults that docs/STATES.md promises.
const (
	second = task.Duration(1_000_000)
	hour   = 3600 * second
	day    = 24 * hour

	defaultMaxAttempts     = 25
	defaultMaxWorkerDeaths = 3
	defaultInitial         = second
	defaultMaximum         = hour
	defaultMultiplier      = 2000

	maxErrors           = 10
	maxErrorText        = 4096
	maxProgressText     = 1024
	producerIdle        = hour
	producerWindow      = 1024
	requestKept         = day
	maxTransitions      = 4096
	historyBlock        = 1024
	defaultRetentionAge = day
)

// model is a simple, slow implementation of the machine. It uses maps, slices and linear scans, and
// states each rule of docs/STATES.md once. The property tests compare the real machine with it.
type model struct {
	now  task.Time
	term uint64 // of the entry being applied
	seed uint64 // of the entry being applied

	level        uint32
	smallHistory bool // commands can reach the default limit on the size of a history
	lastID       task.ID
	lastToken    uint64
	lastSession  uint64
	lastProducer uint64
	back, front  int64 // ready orders: back counts up, front counts down

	live      map[task.ID]*modelTask
	finished  map[task.ID]task.Task
	queues    []*modelQueue // by number; numbers begin with 1
	keys      map[modelKey]modelHold
	sessions  []*modelSession // by ID
	producers map[uint64]*modelProducer
	fairKeys  map[modelKey]*modelFairKey
	sticky    map[modelKey]uint64 // the session that ran the key's last task
	requests  []*modelRequest     // by order of arrival
	purges    []*modelQueue       // in request order
	cascades  []modelCascade      // notifications for the next Tick
	schedules []*modelSchedule    // by age
	batches   map[task.ID]*modelBatch
	imports   uint64 // commands that imported a task
	effects   task.Effects
	announced []modelAnnouncement // in this entry
	cutsAfter task.Time           // errors until then are never cut

	timeline   task.Timeline
	suspension task.Suspension
	jumps      [][2]task.ID // ranges of assigned IDs between restores; the last is open

	operations []*task.Operation // by ID
	index      uint64            // of the entry being applied
	ordinal    uint32            // of the entry's next event
	events     []task.Event
	kept       map[task.ID]task.ParentOutcome // outcomes of ended tasks that live tasks depend on
	received   map[task.ID]task.Inputs        // what each task received with its last lease
	workflows  []*modelWorkflow               // by ID
	archived   task.Archived
	leaving    []*modelTask     // tasks that count as ended while a graph is validated
	documents  []*task.Document // in order of creation
	audits     []task.AuditRecord
	action     *task.AuditNote    // of the current command, if it is audited
	lost       []task.LostSession // latest first
	nextExpiry task.Time          // when expired dead letters are next deleted, or 0
}

// modelTask is a live task: its view, and the fields that the view does not show.
type modelTask struct {
	task.Task
	ready      int64     // ready order within its priority
	since      task.Time // when it last became ready; 0 means its enqueue time
	window     task.Duration
	keyless    bool    // another task took its unique key while it was a dead letter
	joined     bool    // it is counted in a batch that isn't its own
	lastJoined task.ID // the last such batch
	keys       modelDispatchKeys
	holds      bool // it has started, and holds its singleton key until it ends

	order modelOrder

	seriesFailures int          // of the predecessors that gave way to it
	copied         *task.Inputs // what its original received, if it is a copy

	backfilled bool
	streak     modelStreakRef

	builtInBackoff bool // while it is scheduled, it waits for a backoff that nobody has chosen

	begun     bool         // it goes before the others of its priority and key
	unleased  *modelTask   // the task before its last lease, if that can be undone
	keyBefore modelFairKey // its fair key before that lease
	undone    bool         // the lease that is ending costs no time

	reserved      uint64    // session for which it is reserved
	reservedUntil task.Time // 0 if it is not reserved

	rank  task.ID // see Machine.rank; 0 means its ID
	again task.ID // see Machine.waitsSince
}

type modelQueue struct {
	task.Queue         // Live, OldestAt and History.Bytes are not maintained
	purge      task.ID // a purge deletes waiting tasks below this ID, or 0
	turns      int64
	busy       task.Time       // as in modelFairKey
	erased     map[uint64]bool // deleted history sequences
	holds      map[task.HoldTarget]task.ActiveHold
	limits     map[string]task.KeyLimits // of the keys that have their own
	gone       bool                      // it was deleted

	streak modelStreak

	breakers     map[task.HoldTarget]*modelBreaker
	breakerSetAt task.Time

	earlier []task.QueueSettings // replaced since the last followRetention

	clock, rest, floor task.Duration // of fairness by time
}

// modelKey is a unique key: keys are per queue.
type modelKey struct {
	queue uint32
	key   string
}

// modelHold records the holder of a unique key. The key stays taken until both the holder and the
// unique window have ended.
type modelHold struct {
	holder task.ID
	until  task.Time
	kind   *string // of a holder that has left the key; nil if that was below LevelKeysHaveKinds

	incomplete bool    // the holder ended without completing
	countedBy  task.ID // the last batch that counted it besides its own
	creator    task.ID // the task that created its own batch
}

func newModel() *model {
	return &model{
		level:     1,
		live:      map[task.ID]*modelTask{},
		finished:  map[task.ID]task.Task{},
		keys:      map[modelKey]modelHold{},
		producers: map[uint64]*modelProducer{},
		fairKeys:  map[modelKey]*modelFairKey{},
		sticky:    map[modelKey]uint64{},
		kept:      map[task.ID]task.ParentOutcome{},
		received:  map[task.ID]task.Inputs{},
		batches:   map[task.ID]*modelBatch{},
	}
}

// apply applies one entry.
func (m *model) apply(
	term uint64, h task.Header, commands []task.Command,
) ([]task.Result, task.Effects) {
	m.term = term
	m.seed = h.Seed
	m.effects = task.Effects{}
	m.announced = nil
	m.pass(h.Time)
	m.endDueHolds()
	m.advanceBreakers()
	m.index = h.Seq
	m.ordinal = 0
	var results []task.Result
	for _, c := range commands {
		dead := m.liveWhere(func(t *modelTask) bool { return t.State == task.DeadLetter })
		results = append(results, m.execute(c))
		m.checkRetriedKeys(c, dead)
		m.leaveSchedules()
		m.enqueueCallbacks()
		m.admitFailureTasks()
		m.settleKeys()
		m.checkOrder(c)
	}
	m.reportReady()
	return results, m.effects
}

// execute applies one command. Each command that random.command draws needs a case.
func (m *model) execute(c task.Command) task.Result {
	switch c := c.(type) {
	case *task.Enqueue:
		return m.enqueue(c)
	case *task.OpenProducer:
		return m.openProducer(c.Owner)
	case *task.Request:
		return m.request(c)
	case *task.OpenSession:
		return m.openSession(c)
	case *task.CloseSession:
		return m.closeSession(c.Session)
	case *task.ExpireSessions:
		return m.expireSessions(c)
	case *task.RecordStarts:
		return m.recordStarts(c)
	case *task.MarkSilent:
		return m.markSilent(c)
	case *task.ResetQuiet:
		return m.resetQuiet(c)
	case *task.DrainSession:
		return m.drainSession(c)
	case *task.RaiseFeatureLevel:
		return m.raiseFeatureLevel(c)
	case *task.Checksum:
		m.effects.Checksums = append(m.effects.Checksums, *c)
		return task.Result{}
	case *task.Lease:
		return m.lease(c)
	case *task.Finish:
		return items(c.Outcomes, m.finishOne)
	case *task.Progress:
		return items(c.Items, m.progressOne)
	case *task.Cancel:
		return items(c.IDs, m.cancelOne)
	case *task.Retry:
		return items(c.IDs, func(id task.ID) task.Item {
			if code := m.guard(id); c.KeepDependencies && code != task.OK {
				return task.Item{ID: id, Code: code, State: task.DeadLetter}
			}
			return m.retryOne(id)
		})
	case *task.Delete:
		return items(c.IDs, func(id task.ID) task.Item { return m.deleteOne(id, c.Only) })
	case *task.DeleteFinished:
		return items(c.Refs, m.deleteFinishedOne)
	case *task.Reset:
		return items(c.IDs, m.resetOne)
	case *task.Reschedule:
		return task.Result{Items: []task.Item{m.reschedule(c)}}
	case *task.Move:
		return m.move(c)
	case *task.SetQueue:
		return m.setQueue(c)
	case *task.SetQueueMode:
		return m.setQueueMode(c)
	case *task.HoldTasks:
		return m.holdTasks(c)
	case *task.LiftHold:
		return m.liftHold(c)
	case *task.SetKeyLimits:
		return m.setKeyLimits(c)
	case *task.PurgeQueue:
		return m.purgeQueue(c)
	case *task.DeleteQueue:
		return m.deleteQueue(c)
	case *task.StartOperation:
		return m.startOperation(c)
	case *task.StepOperation:
		return m.stepOperation(c)
	case *task.AbortOperation:
		return m.abortOperation(c)
	case *task.EnqueueGraph:
		return m.enqueueGraph(c)
	case *task.CancelWorkflow:
		return m.cancelWorkflow(c)
	case *task.Tick:
		return m.tick()
	case *task.PutSchedule:
		return m.putSchedule(c)
	case *task.DeleteSchedule:
		return m.deleteSchedule(c)
	case *task.SetSchedulePaused:
		return m.setSchedulePaused(c)
	case *task.TriggerSchedule:
		return m.triggerSchedule(c)
	case *task.BackfillSchedule:
		return m.backfillSchedule(c)
	case *task.FireSchedules:
		return items(c.Ticks, m.fireOne)
	case *task.RetimeSchedules:
		return m.retimeSchedules(c)
	case *task.CreateBatch:
		return m.createBatch(c)
	case *task.CloseBatch:
		return m.closeBatch(c.ID)
	case *task.CancelBatch:
		return m.cancelBatch(c.ID)
	case *task.ImportTasks:
		return m.importTasks(c)
	case *task.PutDocument:
		return task.Result{Items: []task.Item{m.putDocument(c)}}
	case *task.DeleteDocument:
		return task.Result{Items: []task.Item{m.deleteDocument(c)}}
	case *task.Correct:
		return task.Result{Items: []task.Item{m.correct(c)}}
	case *task.Replace:
		return m.replace(c)
	case *task.EvictFinished:
		return m.evictFinished(c)
	case *task.CutErrors:
		return m.cutErrors(c)
	case *task.Audited:
		return m.audited(c)
	case *task.NoteArchived:
		return m.noteArchived(c)
	case *task.ResumeCluster:
		return m.resumeCluster()
	case *task.AdvanceCounters:
		return m.advanceCounters(c)
	case *task.InstallImage:
		return m.installImage(c)
	}
	panic(fmt.Sprintf("the model lacks %T", c))
}

// items returns the result of a command with one item per part.
func items[P any](parts []P, one func(P) task.Item) task.Result {
	var r task.Result
	for _, p := range parts {
		r.Items = append(r.Items, one(p))
	}
	return r
}

// liveIDs returns the IDs of the live tasks in ascending order.
func (m *model) liveIDs() []task.ID { return slices.Sorted(maps.Keys(m.live)) }

// liveWhere returns the live tasks that ok selects, by ascending ID.
func (m *model) liveWhere(ok func(*modelTask) bool) []*modelTask {
	var found []*modelTask
	for _, id := range m.liveIDs() {
		if t := m.live[id]; ok(t) {
			found = append(found, t)
		}
	}
	return found
}

// allQueues returns the existing queues.
func (m *model) allQueues() []*modelQueue {
	return slices.DeleteFunc(slices.Clone(m.queues), func(q *modelQueue) bool { return q.gone })
}

func (m *model) deleteQueue(c *task.DeleteQueue) task.Result {
	q := m.queue(c.Queue)
	if q == nil {
		return task.Result{Code: task.NoSuchQueue}
	}
	if c.If != task.AnyETag && c.If != q.Settings.ETag() {
		return refusalOf(c.If)
	}
	refused, _ := m.firstRefused(q.Name)
	taker := slices.ContainsFunc(m.allQueues(), func(o *modelQueue) bool {
		return o != q && o.Settings.DeadLetterQueue == q.Name
	})
	live := m.liveWhere(func(t *modelTask) bool { return t.Queue == q.Name })
	if taker || refused != nil || q.purge != 0 || len(live) > 0 {
		return task.Result{Code: task.QueueInUse}
	}
	q.gone = true
	q.History.First = 1 << 62
	for k := range m.fairKeys {
		if k.queue == q.Number {
			delete(m.fairKeys, k)
		}
	}
	return task.Result{}
}

func (m *model) queue(name string) *modelQueue {
	for _, q := range m.allQueues() {
		if q.Name == name {
			return q
		}
	}
	return nil
}

// ensureQueue returns the named queue, creating it if necessary.
func (m *model) ensureQueue(name string) *modelQueue {
	if q := m.queue(name); q != nil {
		return q
	}
	q := &modelQueue{
		erased:   map[uint64]bool{},
		holds:    map[task.HoldTarget]task.ActiveHold{},
		limits:   map[string]task.KeyLimits{},
		breakers: map[task.HoldTarget]*modelBreaker{},
	}
	q.Name = name
	q.Number = uint32(len(m.queues) + 1)
	q.History.First = 1
	q.History.Next = 1
	m.queues = append(m.queues, q)
	return q
}

func (m *model) queueOf(t *modelTask) *modelQueue { return m.queues[t.QueueNumber-1] }

func (m *model) raiseFeatureLevel(c *task.RaiseFeatureLevel) task.Result {
	if c.Level < m.level {
		return task.Result{Code: task.Invalid}
	}
	for _, q := range m.allQueues() {
		freed := m.liveWhere(func(t *modelTask) bool {
			return t.State == task.Pending && t.Queue == q.Name && t.isolatedAt(m.level) && !t.isolatedAt(c.Level)
		})
		if len(freed) > 0 {
			m.announce(q.Name)
		}
	}
	if m.level < cutLevel && c.Level >= cutLevel {
		m.cutsAfter = m.now
	}
	below := m.level < dispatchLevel
	m.level = c.Level
	if below && m.level >= dispatchLevel {
		m.enableFairKeys()
	}
	return task.Result{}
}
