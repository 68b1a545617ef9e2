package task

import "fmt"

// Code is the outcome of a command or of one part of it. Every code except OK and Existing is an
// error. Codes are recorded for retried requests, so their numbers are part of the state file's
// format.
type Code uint8

// The codes.
const (
	// OK means success.
	OK Code = iota
	// Existing is a success: the unique key was taken, and the item identifies its holder.
	Existing
	// UniqueTaken refuses a task whose unique key is taken. The item identifies the holder.
	UniqueTaken
	// NotLive means that the task is not in memory: it has finished or never existed. The proposer
	// consults the history, and then responds or proposes again.
	NotLive
	// StaleToken refuses an outcome or heartbeat under a token that is no longer the task's.
	StaleToken
	// WrongState refuses a change that the task's state doesn't allow.
	WrongState
	// UnknownSession refuses a worker session that is closed or expired.
	UnknownSession
	// UnknownProducer refuses a producer that is unknown or was forgotten.
	UnknownProducer
	// SequenceForgotten refuses a sequence whose response has been discarded. The request may have
	// been applied.
	SequenceForgotten
	// Draining refuses new tasks for a draining queue.
	Draining
	// TooManyQueues means that the limit on queues is reached.
	TooManyQueues
	// TooManyProducers means that the limit on producers is reached.
	TooManyProducers
	// WrongTerm refuses an expiry, silence or restore that was decided in another Raft term.
	WrongTerm
	// ResolveAgain means that the command must be rebuilt from the current state, for example
	// because a parent is neither live nor included in the command.
	ResolveAgain
	// NoSuchQueue means that the queue does not exist.
	NoSuchQueue
	// DependencyFailed refuses a task with a parent that can no longer complete.
	DependencyFailed
	// Invalid refuses a command whose content is malformed or exceeds a limit.
	Invalid
	// NoSuchSchedule means that the schedule does not exist.
	NoSuchSchedule
	// TooManySchedules means that the limit on the number or total size of schedules is reached.
	TooManySchedules
	// ScheduleOverlap skips a tick because a task of an earlier tick has not ended. The item
	// identifies that task.
	ScheduleOverlap
	// ScheduleFull skips a tick because the schedule has reached its limit on live tasks.
	ScheduleFull
	// TooManyOperations means that the limit on unfinished bulk operations is reached.
	TooManyOperations
	// NoSuchOperation means that the bulk operation does not exist or is no longer kept.
	NoSuchOperation
	// QueueFull refuses a task that would exceed its queue's quota of tasks or payload bytes.
	QueueFull
	// TooManyWorkflows means that the limit on workflows is reached.
	TooManyWorkflows
	// NoSuchWorkflow means that the workflow does not exist or is no longer kept.
	NoSuchWorkflow
	// NoSuchBatch means that the batch does not exist or is no longer kept.
	NoSuchBatch
	// BatchClosed refuses a task for a closed batch.
	BatchClosed
	// TooManyBatches means that the limit on batches, or on the total size of their callbacks, is
	// reached.
	TooManyBatches
	// TaskExists refuses to import a task whose ID belongs to a live or finished task.
	TaskExists
	// hasDependants refuses to replace a task on which others depend.
	HasDependants
	// IDOutOfRange refuses an ID that is far above every ID that can have been assigned.
	IDOutOfRange
	// ParentMissing refuses to import a blocked task that waits for a parent that does not exist.
	ParentMissing
	// BeingPurged refuses to put a task into a queue that is being purged.
	BeingPurged
	// SchedulePaused skips a tick whose schedule was paused before it fired.
	SchedulePaused
	// ScheduleEnded skips a tick that was queued when its schedule ended.
	ScheduleEnded
	// QueueInUse refuses to delete a queue that has live tasks or is still referenced.
	QueueInUse
	// DocumentChanged refuses a change to a document that does not have the expected revision, or to
	// a queue or schedule that does not have the expected ETag.
	DocumentChanged
	// DocumentsFull refuses a document that is too large or would exceed the limits on all
	// documents.
	DocumentsFull
	// JournalFull refuses an entry that would exceed a limit of the task's journal.
	JournalFull
	// SignalTooLate refuses a signal whose wait has timed out or was cancelled.
	SignalTooLate
	// NoSuchStep means that the named journal entry does not exist.
	NoSuchStep
	// TaskSuspended refuses to run a task that waits for journal entries.
	TaskSuspended
	// JournalChanged refuses to confirm a failure that a repair has undone.
	JournalChanged
	// MailboxFull refuses a message that would exceed a limit of the task's mailboxes.
	MailboxFull
	// TimeRewinding refuses a command while the state time is being set back.
	TimeRewinding
	// TickRanEarly skips a tick that was already handled before the state time was set back.
	TickRanEarly
	// QuotaExceeded refuses a task or queue, or delays a tick, that would exceed a quota.
	QuotaExceeded
	// StepNotFailing refuses a result for a step that has succeeded or was interrupted.
	StepNotFailing
	// FailureHandled refuses a result for a step after whose failure the handler has continued.
	FailureHandled
	// TooManyHolds means that the limit on the held kinds of a queue is reached.
	TooManyHolds
	// RequestIDUsed refuses a request whose ID was used for tasks of other kinds.
	RequestIDUsed
	// SignalReceived refuses to repeat a step after which the task has received a signal.
	SignalReceived
	// KeyOutdated refuses to retry a task whose unique key a later task has taken with a newer payload.
	KeyOutdated
	// AlreadyExists refuses a write whose condition is NoETag, because the object exists.
	AlreadyExists

	codeCount
)

// codeTexts are the error messages. The message of a limit names its value and the remedy.
var codeTexts = [codeCount]string{
	OK:                "ok",
	Existing:          "existing",
	UniqueTaken:       "the unique key is taken",
	NotLive:           "no such live task",
	StaleToken:        "the lease is no longer held",
	WrongState:        "the task's state doesn't allow it",
	UnknownSession:    "unknown or expired worker session",
	UnknownProducer:   "unknown or expired producer",
	SequenceForgotten: "the response for this sequence is no longer kept",
	Draining:          "the queue is being drained",
	WrongTerm:         "proposed under another term",
	ResolveAgain:      "a parent must be resolved again",
	NoSuchQueue:       "no such queue",
	DependencyFailed:  "a parent can no longer complete",
	Invalid:           "invalid command",
	NoSuchSchedule:    "no such schedule",
	ScheduleOverlap:   "a task from an earlier tick has not finished",
	NoSuchOperation:   "no such operation",
	NoSuchWorkflow:    "no such workflow",
	NoSuchBatch:       "no such batch",
	BatchClosed:       "the batch is closed",
	TaskExists:        "a task with this ID already exists",
	HasDependants:     "other tasks depend on it",
	IDOutOfRange:      "the ID is too large to have been assigned",
	ParentMissing:     "a parent task does not exist",
	BeingPurged:       "the queue is being purged",
	SchedulePaused:    "the schedule was paused before the tick fired",
	TimeRewinding:     "the cluster's time is being set back",
	SignalReceived:    "the task received a signal after that step",
	KeyOutdated:       "a later task has replaced it through its unique key",
	TickRanEarly:      "the tick already ran while the cluster's time was ahead",
	ScheduleEnded:     "the schedule had ended before the tick fired",
	RequestIDUsed:     "the request ID was already used for tasks of other kinds: put the kind in the ID, unless they were renamed",
	DocumentChanged:   "it was modified concurrently: read it again and retry",
	AlreadyExists:     "it already exists: choose another name, or change the existing one",
	QueueInUse: "the queue has unfinished tasks or is another queue's dead letter queue: " +
		"purge it, cancel its tasks and delete its dead letters; if a purge is in progress, wait for it to finish",

	TooManyQueues: "too many queues (limit 10,000 at a time, 4,194,304 in the cluster's lifetime): " +
		"reuse a queue, or delete unused ones with 'rowlock queue delete'",
	TooManyProducers: "too many producers (limit 100,000 in an hour below feature level 5): " +
		"reuse clients, or upgrade all members",
	TooManySchedules: "too many schedules (limit 100,000, with 512 MiB of templates): " +
		"delete unused ones with 'rowlock schedule delete'",
	ScheduleFull: "the schedule has too many unfinished tasks (limit 1,000, or 2,000 in workflows and batches): " +
		"add workers or cancel some tasks",
	TooManyOperations: "too many unfinished operations (limit 100): " +
		"wait for one to finish, or stop one with 'rowlock operation abort'",
	TooManyHolds: "too many kinds are held (limit 1,000 in a queue): lift some holds, or hold the whole queue",
	QueueFull: "the queue is full (limit max_tasks or max_bytes): " +
		"wait for tasks to finish, or raise the limit with 'rowlock queue set'",
	QuotaExceeded: "a quota is full (limit shown by 'rowlock quota list'): " +
		"delete unused queues or tasks, or ask an administrator to raise it with 'rowlock quota set'",
	TooManyWorkflows: "too many workflows (limit 100,000 below feature level 5, including those that finished in the last 24 h): " +
		"upgrade all members",
	TooManyBatches: "too many batches (limit 100,000 with 256 MiB of callbacks below feature level 5, " +
		"including those that finished in the last 24 h): upgrade all members",
	JournalFull: "the journal is full (limit 20,000 entries, 1.75 MiB of names and metadata, and 64 MiB of values): " +
		"forget old entries when you save a checkpoint, or move work into children",
	JournalChanged: "a repair has undone the failure that the write confirms: snooze the task, so that its handler starts again",
	MailboxFull: "the task's mailboxes are full (limit 1,000 unreceived messages, 32 MiB, and 15/16 of the journal's limits): " +
		"send the message again after the task has received some",
	SignalTooLate:  "the signal is too late: the task's wait for it has timed out or was cancelled",
	NoSuchStep:     "the journal has no entry with this name: list the entries with 'rowlock task steps'",
	StepNotFailing: "the step is not failing: it has a result, or was interrupted; see 'rowlock task steps'",
	FailureHandled: "the handler has continued after the step's failure, and may have compensated for it: " +
		"see 'rowlock task explain' and 'rowlock task steps'",
	TaskSuspended: "it is waiting for a sleep, signal or child: see 'rowlock task explain'; " +
		"'rowlock task reschedule' ends a sleep, and 'rowlock task signal' ends a wait",
	DocumentsFull: "a token, alert or setting is too large, or there are too many (limit 64 KiB each, 10,000 and 32 MiB in total): " +
		"make it smaller, or delete unused ones",
}

// Error implements the error interface. OK and Existing are never used as errors.
func (c Code) Error() string {
	if c < codeCount {
		return codeTexts[c]
	}
	return fmt.Sprintf("code %d", uint8(c))
}

// Err returns nil for OK and Existing, the code itself otherwise.
func (c Code) Err() error {
	if c == OK || c == Existing {
		return nil
	}
	return c
}
