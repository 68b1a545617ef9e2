package task

import "github.com/rowlock/rowlock/task/internal/container"

// The state consists of records of many kinds, such as queues, sessions and schedules. Several
// mechanisms must cover all of them:
//
//   - A checkpoint writes the changed records to the state file, and a Loader reads them back.
//   - The state hash lets members verify that their states agree (hash.go).
//   - The leader proposes a Tick when a deadline has passed or deferred work is left (tick.go).
//   - The Footprint estimates the state's memory (footprint.go).
//   - Compaction frees the memory that removed records leave in tables (compact.go).
//   - A rewind corrects stored times after the state time was set back (time_rewind.go).
//   - Check verifies indexes and counters against the records (check.go).
//
// The table in this file, recordKinds, connects a kind to these mechanisms in one place, where an
// omission is easy to see.

// Kind is the type of a state file record. Its values are part of the file format, so a new
// kind goes last. It is unrelated to the kind of a task, which selects a handler.
type Kind uint8

// The kinds of records that a member loads at startup. Tasks and history have their own types.
const (
	KindMeta     Kind = iota + 1 // one record: counters, clock, format
	KindQueue                    // by queue number
	KindSession                  // by session ID
	KindProducer                 // by producer ID
	KindRequest                  // by order of arrival
	KindUnique                   // unique windows that outlive their task
	KindTenant                   // fair keys: their place in the round robin, rate limit state and own limits
	KindSticky                   // the session that last ran each sticky key

	KindSchedule       // schedule definitions, by schedule ID
	KindScheduleState  // schedule progress, by schedule ID
	KindScheduleLedger // ledger blocks, by schedule ID and first sequence

	KindOperation // bulk operations, by ID
	KindParent    // outcomes of parents that have left memory, by their ID
	KindWorkflow  // by ID
	KindBatch     // by ID
	KindImport    // one record: the count of imports

	KindArchived // one record: how far the log has been archived
	KindDocument // by space and name
	KindAudit    // by sequence

	KindJournalValue // by task ID and entry number
	KindHold         // by queue and target
	KindBreaker      // by queue and kind or fair key
	KindLostSession  // by order of loss

	kindEnd // one more than the last kind; not stored
)

// Kinds lists all kinds in the order in which they must be loaded.
var Kinds = func() (all [kindEnd - 1]Kind) {
	for i := range all {
		all[i] = Kind(i + 1)
	}
	return all
}()

// liveTasks is the row of the live tasks in recordKinds. It is not a Kind of the state file,
// because Loader.Task and Capture load and save the tasks.
const liveTasks Kind = 0

// recordKind connects one kind of record to the parts of the machine that serve all kinds. A
// function is nil if it does not apply.
type recordKind struct {
	// keyed means that the records are identified by recordKey.key. The others are identified by
	// recordKey.id, stored in eight bytes.
	keyed bool
	// load reads one record of the state file. The kinds are loaded in the order of their values.
	load func(l *Loader, key, value []byte) error
	// encode appends the current version of a record that dirtySet has marked. It returns nil if
	// the record was deleted.
	encode func(m *Machine, b []byte, k recordKey) []byte
	// dropQueue deletes the records that belong to a queue that is being deleted.
	dropQueue func(m *Machine, q *queue)

	// hashes returns the records' contribution to the state hash, if each record caches its own.
	// Otherwise hash computes it.
	hashes func(m *Machine) *hashSum
	hash   func(m *Machine) uint64

	// busy reports that work is left for a Tick, and next returns the earliest deadline. Both are
	// nil for a kind that keeps its deadlines in Machine.alarms.
	busy func(m *Machine) bool
	next func(m *Machine) (Time, bool)
	// expire handles the deadlines that have passed. It runs before the commands of every entry, in
	// the order of the kinds. It must bound its work, and a new kind must do nothing during a
	// rewind.
	expire func(m *Machine)

	// footprint estimates the records' memory in constant time.
	footprint func(m *Machine) Footprint
	// shrink passes the kind's maps, and the slices and tables that grow with it, to s.
	shrink func(m *Machine, s *container.Shrinker)
	// rewind corrects the records' times after the state time was set back.
	rewind rewinder
	// checks recompute what the machine maintains incrementally, including the cached hashes; see
	// checkHashes.
	checks []func(*checker)
}

// recordKinds has one row for each kind of record. A subject with its own type declares its row in
// its own files. Model a new one on holdRecords, which leaves the logic to the methods of holdTable.
var recordKinds = [kindEnd]recordKind{
	liveTasks: {
		hash: hashLiveTasks,
		busy: func(m *Machine) bool {
			return len(m.cascades) > 0 || m.journals.hasAbandoned() || m.mayAdmitWaiters()
		},
		next: func(m *Machine) (Time, bool) { return m.timers.next() },
		footprint: func(m *Machine) Footprint {
			return Footprint{Tasks: uint64(liveTaskFootprint(m))}
		},
		shrink: (*Machine).shrinkTaskTables,
		rewind: rewinder{
			phase: rewindTasks,
			step:  func(m *Machine, _ *StepRewindTime) bool { return m.rewindTasks() },
		},
		checks: []func(*checker){
			(*checker).tasks,
			(*checker).summaryIndex,
			(*checker).names,
			(*checker).lanes,
			(*checker).singletons,
			(*checker).timers,
			(*checker).blockedChildren,
			(*checker).deadHolders,
			(*checker).taskHashes,
			(*checker).leakedItems,
		},
	},

	KindMeta: {
		keyed: true, // by a single zero byte; every checkpoint has this record
		load:  (*Loader).counters,
		hash:  hashMeta,

		shrink: (*Machine).shrinkSharedTables,

		// The deletion of expired dead letters has no kind of its own.
		busy: func(m *Machine) bool { return m.expiry.cursor != 0 },
		next: func(m *Machine) (Time, bool) { return m.expiry.due, m.expiry.due != 0 },
	},

	KindQueue: {
		load:   func(l *Loader, key, value []byte) error { return l.queue(storedID(key), value) },
		encode: encodeQueue,
		hash:   hashQueues,
		busy:   func(m *Machine) bool { return len(m.purges) > 0 },
		footprint: func(m *Machine) Footprint {
			return Footprint{
				Queues:  uint64(len(m.queueNames) * queueFootprint),
				Weights: uint64(m.weightBytes),
			}
		},
		shrink: (*Machine).shrinkQueues,
		rewind: rewinder{
			phase:         rewindQueues,
			listKeys:      (*Machine).queueKeys,
			correctRecord: (*Machine).rewindQueue,
		},
		checks: []func(*checker){
			(*checker).queues,
			(*checker).patterns,
			(*checker).unreachedIndexes,
			(*checker).runningIndexes,
			(*checker).failureStreaks,
			(*checker).leakedByQueues,
		},
	},

	KindSession: {
		load:   (*Loader).session,
		encode: encodeSession,
		hash:   hashSessions,
		footprint: func(m *Machine) Footprint {
			return Footprint{
				Sessions: uint64(m.sessions.bytes + len(m.patterns.all)*patternFootprint),
			}
		},
		shrink: func(m *Machine, s *container.Shrinker) {
			container.ShrinkMap(s, &m.sessions.byID)
			container.ShrinkMap(s, &m.patterns.all)
		},
		rewind: rewindByID(
			rewindSessions,
			func(m *Machine) map[uint64]uint32 { return m.sessions.byID },
			func(index uint32, m *Machine) { m.rewindSession(index) },
		),
		checks: []func(*checker){(*checker).leases},
	},

	KindProducer: {
		load:   (*Loader).producer,
		encode: encodeProducer,
		hash:   hashProducers,
		footprint: func(m *Machine) Footprint {
			return Footprint{Finished: uint64(m.producersByUse.bytes)}
		},
		shrink: (*Machine).shrinkProducers,
		rewind: rewindByID(
			rewindProducers,
			func(m *Machine) map[uint64]*producer { return m.producers },
			(*producer).rewind,
		),
		checks: []func(*checker){(*checker).producers, (*checker).producerEviction},
	},

	KindRequest: {
		load:   (*Loader).request,
		encode: encodeRequest,
		next:   func(m *Machine) (Time, bool) { return m.requests.nextExpiry() },
		footprint: func(m *Machine) Footprint {
			return Footprint{Finished: uint64(m.requests.bytes)}
		},
		shrink: func(m *Machine, s *container.Shrinker) {
			container.ShrinkMap(s, &m.requests.byID)
			container.ShrinkSlice(s, &m.requests.toDelete)
		},
		rewind: rewinder{
			phase: rewindRequests,
			step:  func(m *Machine, _ *StepRewindTime) bool { return m.rewindRequests() },
		},
		checks: []func(*checker){(*checker).requests},
	},

	KindUnique: {
		keyed:  true,
		load:   (*Loader).window,
		encode: encodeWindow,
		footprint: func(m *Machine) Footprint {
			keys := len(m.unique)
			alarms := min(len(m.alarms), keys) // an estimate, because other kinds have alarms too
			return Footprint{UniqueKeys: uint64(keys*uniqueFootprint + alarms*alarmFootprint)}
		},
		shrink: func(m *Machine, s *container.Shrinker) {
			container.ShrinkMap(s, &m.unique)
			container.ShrinkMap(s, &m.holderNotes)
		},
		rewind: rewinder{
			phase:         rewindWindows,
			listKeys:      (*Machine).endedWindows,
			correctRecord: (*Machine).rewindWindow,
		},
		checks: []func(*checker){(*checker).unique, (*checker).windows},
	},

	KindTenant: {
		keyed:  true,
		load:   func(l *Loader, _, value []byte) error { return l.m.readFairKey(value) },
		encode: encodeFairKey,
		hashes: func(m *Machine) *hashSum { return &m.fairKeys.hashes },
		next:   nextWake, // also for the rate limits of queues
		expire: (*Machine).stepWakes,
		shrink: func(m *Machine, s *container.Shrinker) {
			m.fairKeys.Shrink(s)
			container.ShrinkMap(s, &m.fairKeys.byKey)
			container.ShrinkMap(s, &m.fairKeys.byStored)
			container.ShrinkSlice(s, &m.wakes)
		},
		rewind: rewinder{
			phase:         rewindKeys,
			listKeys:      (*Machine).rateLimitedKeys,
			correctRecord: (*Machine).rewindFairKey,
		},
		checks: []func(*checker){(*checker).fairKeys},
	},

	KindSticky: {
		keyed:  true,
		load:   func(l *Loader, key, value []byte) error { return l.m.readSticky(key, value) },
		encode: encodeSticky,
		hash:   func(m *Machine) uint64 { return m.sticky.sum },
		footprint: func(m *Machine) Footprint {
			return Footprint{Tasks: uint64(len(m.sticky.byKey) * stickyFootprint)}
		},
		shrink: func(m *Machine, s *container.Shrinker) {
			container.ShrinkMap(s, &m.sticky.byKey)
		},
		checks: []func(*checker){(*checker).sticky},
	},

	KindParent: {
		load: (*Loader).parent,
		encode: func(m *Machine, b []byte, k recordKey) []byte {
			return m.appendParent(b, ID(k.id))
		},
		hash: func(m *Machine) uint64 { return m.parents.sum },
		footprint: func(m *Machine) Footprint {
			size := len(m.parents.byID)*parentFootprint + m.parents.edges*edgeFootprint
			return Footprint{Tasks: uint64(size)}
		},
		shrink: func(m *Machine, s *container.Shrinker) {
			container.ShrinkMap(s, &m.parents.byID)
		},
		checks: []func(*checker){(*checker).parents},
	},

	KindArchived: {
		load: func(l *Loader, key, value []byte) error {
			return l.m.readArchived(storedID(key), value)
		},
		encode: encodeArchived,
		hash:   (*Machine).hashArchived,
	},

	KindLostSession: {
		load: func(l *Loader, key, value []byte) error {
			return l.m.lost.load(storedID(key), value)
		},
		encode: func(m *Machine, b []byte, k recordKey) []byte {
			return m.lost.appendRecord(b, k.id)
		},
		hash: func(m *Machine) uint64 { return m.lost.hash },
		rewind: rewinder{
			phase:         rewindKeys,
			listKeys:      func(m *Machine) []uniqueKey { return m.lost.rewindKeys() },
			correctRecord: func(m *Machine, _ uniqueKey) { m.lost.rewind(m) },
		},
		checks: []func(*checker){(*checker).lostSessions},
	},

	KindSchedule:       scheduleRecords,
	KindScheduleState:  scheduleStateRecords,
	KindScheduleLedger: ledgerRecords,
	KindOperation:      operationRecords,
	KindWorkflow:       workflowRecords,
	KindBatch:          batchRecords,
	KindImport:         importRecords,
	KindDocument:       documentRecords,
	KindAudit:          auditRecords,
	KindJournalValue:   journalValueRecords,
	KindHold:           holdRecords,
	KindBreaker:        breakerRecords,
}
