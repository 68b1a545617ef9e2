package task

// Feature gates of level 4. The level is released and frozen. The branches for lower levels remain because log replay needs them.
const (
	// levelEraseOnce: a finished task that is deleted twice is counted once.
	levelEraseOnce = LevelCorrected
	// levelMoveKeepsWindow: moving a task leaves its unique window in the original queue, and the task can move back.
	levelMoveKeepsWindow = LevelCorrected
	// levelDuplicateJoinsBatch: a batch waits for the existing task that a unique key returns.
	levelDuplicateJoinsBatch = LevelCorrected
	// levelQueuePatterns: a session can serve queue patterns and limit its running tasks per queue.
	levelQueuePatterns = LevelCorrected
	// levelOrderedKeys: tasks with the same singleton key can run in enqueue order.
	levelOrderedKeys = LevelCorrected
	// levelLongTimeouts: timeouts are not capped at 2^32-1 milliseconds.
	levelLongTimeouts = LevelCorrected
	// levelTTLFromRunTime: a TTL counts from the run time instead of the enqueue time.
	levelTTLFromRunTime = LevelCorrected
	// levelTTLEndsAtLease: the first lease clears the TTL.
	levelTTLEndsAtLease = LevelCorrected
	// levelQuotaAfterReplace: the quota check of a workflow accounts for the tasks that it replaces.
	levelQuotaAfterReplace = LevelCorrected
	// levelStableRetentionAlarm: retention alarms use the same Tick budget before and after a restart.
	levelStableRetentionAlarm = LevelCorrected
	// levelOperationOrder: bulk operations respect dependencies between the selected tasks.
	levelOperationOrder = LevelCorrected
	// levelIdleQueueEviction: idle queues without an open unique window are evicted at the queue limit.
	levelIdleQueueEviction = LevelCorrected
	// levelAtomicSweeps: a task covered by an unfinished purge or cancellation is treated as already removed.
	levelAtomicSweeps = LevelCorrected
	// levelStickyRelease: tasks reserved for a draining or closed session are offered to other workers.
	levelStickyRelease = LevelCorrected
	// levelRetryRefusedRequest: a refused request does not consume its request ID.
	levelRetryRefusedRequest = LevelCorrected
	// levelTriggerWhilePaused: a manual trigger runs while its schedule is paused.
	levelTriggerWhilePaused = LevelCorrected
	// levelDueTickSurvivesUpdate: a due tick fires or is recorded when its schedule changes.
	levelDueTickSurvivesUpdate = LevelCorrected
	// levelCatchUpOverlaps: catch-up ticks ignore the overlap policy.
	levelCatchUpOverlaps = LevelCorrected
	// levelRefusedTickKeepsTasks: a refused tick does not terminate the previous run.
	levelRefusedTickKeepsTasks = LevelCorrected
	// levelReadyTime: wait time is measured from when a task became pending.
	levelReadyTime = LevelCorrected
	// levelRetryInUniqueWindow: a finished task can be retried within its own unique window.
	levelRetryInUniqueWindow = LevelCorrected
	// LevelScheduleTerms: schedules support the crond dialect and optional fields in their encoding.
	LevelScheduleTerms = LevelCorrected
	// LevelScheduleRevision: resuming a schedule checks the revision that its next tick was computed from.
	LevelScheduleRevision = LevelCorrected
	// LevelAudit: commands can carry an audit record.
	LevelAudit = LevelCorrected
	// LevelAddressedRaft: every Raft message must name its recipient.
	LevelAddressedRaft = LevelCorrected
	// LevelReplace: one command cancels a task and enqueues its correction.
	LevelReplace = LevelCorrected
	// levelDeleteQueue: queues can be deleted.
	levelDeleteQueue = LevelCorrected
	// levelDocuments: the state holds documents, such as tokens and alerts.
	levelDocuments = LevelCorrected
)
