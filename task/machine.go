package task

import "strings"

// Bounds of the machine. Members that disagree on one would give different results: a change needs a feature level.
const (
	// maxTransitions is how many tasks one Tick changes; the rest waits for the next.
	maxTransitions = 4096
	// maxQueues is how many queues there may be.
	maxQueues = 10_000
	// maxProducers is how many producers are remembered.
	maxProducers = 100_000
	// maxSessionLeases is how many leases a session may hold.
	maxSessionLeases = 4096
	// maxPayload is the size of the largest payload or result.
	maxPayload = 1 << 20
)

// bounds are how much happens at once, where what is left waits for the next Ticks, and how much is kept of some things. They are the same on every member: tests alone
// have others, which a state meets earlier.
type bounds struct {
	transitions int // that one command makes of what is due
	callbacks   int // that are enqueued at the end of one command
	scan        int // tasks that one step of a purge, or of a batch's cancellation, looks at
	requests    int // that one Tick forgets
	queues      int // that there may be

	journalEntries    int
	journalValueBytes int

	documents     int // that there may be
	documentBytes int
	audits        int // records that are kept
	auditBytes    int

	producers     int
	finished      int // workflows that are kept after they have finished, and likewise batches
	finishedBytes int
	heldBytes     uint64 // by which batches may extend a queue's history
}

// second in the unit of Duration.
const second Duration = 1_000_000

// Machine is the replicated state. It isn't safe for concurrent use: whoever owns it guards it with one RWMutex, under
// which Apply, Freeze, Capture and Committed need the write lock and everything else the read lock.
type Machine struct {
	bounds    bounds
	supported uint32 // the highest feature level that may be executed here
	level     uint32 // the cluster's feature level

	counters
	storage
	ready
	calls
	dependencies

	queues     []*queue // by number; 0 is none
	queueNames map[string]*queue
	gone       *queue         // stands for each that was deleted
	goneHash   uint64         // their part in the state hash
	purges     []uint32       // queues that are being purged, by number
	idle       numberSet      // queues that may be idle: each that is, and some that aren't
	feeders    map[string]int // how many queues have their dead letters in another, by its name
	sessions   sessionTable
	patterns   patterns // of queues that sessions serve
	unique     map[uniqueKey]uniqueEntry
	batches    batches
	schedules  schedules
	operations operations
	documents  documents
	audit      audit
	timers     timers // of tasks
	alarms     alarms // of everything else
	alarmsKept int    // by the last pruning

	imports    imports
	archived   Archived
	timeline   Timeline
	suspension Suspension

	events  eventLog // the member's own: no part of the replicated state
	loading bool     // a state file is being read
	step
}

// counters are those that only grow, so that nothing is given out twice.
type counters struct {
	now          Time
	front        int64 // the next ready order at the front, descending from -1
	back         int64 // the next ready order at the back, ascending from 1
	nextID       ID
	lastToken    uint64
	lastSession  uint64
	lastProducer uint64
}

// storage is where the live tasks are in memory, and what a checkpoint has to write of them.
type storage struct {
	tasks        slab
	index        index
	summaryIndex summaryIndex
	arena        arena
	kinds        interner[string]
	resident     int                      // bytes of payloads in memory, of parents' results and of values
	values       map[valueKey]cachedValue // of journal entries
	hashSum      uint64                   // of the live tasks' hashes
	hashedAt     Time                     // when Hash was called last; 0: never
	dirty        dirtySet
	recent       recentIndex
}

// ready is what decides which pending task is leased next, and to whom.
type ready struct {
	flows        flows
	requirements interner[string] // sets of required labels
	stages       stages
	tree         tree
	tenants      tenants
	singletons   singletons
	sticky       stickyTable
	wakes        heap[wake, *wake] // of the rates
}

// calls are the answers that are kept for calls that may be repeated.
type calls struct {
	producers map[uint64]*producer
	requests  requestLog

	producersByUse evictionQueue

	weightBytes int // footprint of the fair weights of all queues
}

// dependencies is who depends on whom.
type dependencies struct {
	families  map[ID]*family // blocked tasks, by the parent that they wait for
	cascades  []cascade      // parents that ended, whose children still have to be told
	abandoned []ID           // children that are still to be cancelled
	parents   parents
	workflows workflows
}

// step is what one entry, or one of its commands, works with. Nothing of it outlives the entry.
type step struct {
	term    uint64
	seed    uint64
	budget  int // transitions that the current command may still make
	effects Effects
	detail  ErrorDetail
	spare   spareTasks
	scratch []byte
	// fruitful are the queues with pending tasks in which a Lease hasn't yet looked in vain.
	fruitful numberSet
	// position and lastChanged locate a panic; see Applying.
	position    int
	lastChanged ID
}

// NewMachine returns the empty state.
func NewMachine() *Machine {
	m := &Machine{
		bounds: bounds{
			transitions: maxTransitions, callbacks: maxCallbacks, scan: maxPurgeScan, requests: maxRequestExpiry, queues: maxQueues,
			documents: maxDocuments, documentBytes: maxDocumentBytes, audits: maxAudits, auditBytes: maxAuditBytes,
			producers: maxProducers, finished: MaxFinished, finishedBytes: MaxFinishedBytes, heldBytes: MaxResultHoldBytes,
			journalEntries: MaxJournalEntries, journalValueBytes: MaxJournalValueBytes,
		},
		supported: SupportedLevel,
		level:     BaseLevel,
		counters:  counters{front: -1, back: 1, nextID: 1},
		storage:   storage{tasks: newSlab(), summaryIndex: newSummaryIndex(), kinds: newInterner(strings.Clone), dirty: newDirtySet(), recent: newRecentIndex()},
		ready: ready{
			flows: newFlows(), requirements: newInterner(strings.Clone), stages: stages{all: make([]*stage, 1)}, tree: newTree(),
			tenants: newTenants(), singletons: newSingletons(), sticky: stickyTable{byKey: map[uniqueKey]stickyKey{}},
		},
		calls:        calls{producers: map[uint64]*producer{}, requests: newRequestLog()},
		dependencies: dependencies{families: map[ID]*family{}, parents: newParents(), workflows: newWorkflows()},

		queues:     make([]*queue, 1),
		queueNames: map[string]*queue{},
		feeders:    map[string]int{},
		gone:       newGone(),
		sessions:   newSessionTable(),
		patterns:   newPatterns(),
		unique:     map[uniqueKey]uniqueEntry{},
		batches:    newBatches(),
		schedules:  newSchedules(),
		operations: newOperations(),
		documents:  newDocuments(),
		audit:      newAudit(),
	}
	m.timers.tasks = &m.tasks
	m.values = map[valueKey]cachedValue{}
	return m
}

// Now returns the state time.
func (m *Machine) Now() Time { return m.now }

// LiveTasks is the number of tasks in memory.
func (m *Machine) LiveTasks() uint64 { return m.tasks.live }

// after adds without overflowing.
func after(t Time, d Duration) Time {
	if d <= 0 {
		return t
	}
	if sum := t + d; sum > t {
		return sum
	}
	return 1<<63 - 1
}
